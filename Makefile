# The targets people need; "make" or "make help" lists them. What continuous
# integration does is in .ci/run.

GO      ?= go
SEED    ?=
FIRST   ?= 1
SEEDS   ?= 40
SECONDS ?= 30
RUNS    ?= 1
PARALLEL ?= 4
BENCH   ?= .
COUNT   ?= 1
MINUTES ?= 30
KILL    ?= 60
WIPE    ?= 300
CUTS    ?= 10
LOAD    ?= 10m
MB      ?= 10000
REBUILDS ?= 6
PROGRAM ?=
TESTS   ?=
FUZZTIME ?= 10s
# "work" is all packages of both modules, and ./... would leave out cmd/e2e.
PKG     ?= work
# Go would reuse old results of the end-to-end tests, because it cannot see that they build wiberctl.
TESTFLAGS ?= -count=1
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

REPORT := $(GO) run ./.ci/report.go
# Tests and checks compile with the flags of a release, so that all share one build cache.
TRIMMED := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath
test race check: export GOFLAGS := $(TRIMMED)
test check: export CGO_ENABLED ?= 0
# go test starts packages in the order given, one for each processor. The slowest come first. Most
# tests wait more than they compute, so a small machine runs as many at a time as one with 4 processors.
SLOWEST := ./member/sim ./cmd/e2e ./cmd/e2e/internal/page ./cmd/cli ./member ./controller ./topics/server
JOBS := $(if $(filter 1 2 3,$(shell getconf _NPROCESSORS_ONLN)),-p 4 -parallel 4)
# The tests of cmd/e2e and cmd/internal/promises start real processes and are slow under the race
# detector, which cannot look into those processes anyway. The same holds for most scripts of
# cmd/cli: only those of commands with several goroutines run under it.
# These packages and their tests have only one goroutine, so they cannot have a race.
SINGLE := cmd|controller/internal/supervise|controller/plan|controller/store/boltfile|manifests|manifests/v1alpha1|member/sim|topics|topics/store
# $(call concurrent,PATTERNS) lists the other packages in the order given. The slowest should be first.
concurrent = $$($(GO) list $(1) | grep -v -E '/wiber/(cmd/e2e.*|cmd/internal/promises|$(SINGLE))$$')
# These long tests also have only one goroutine. "make test" runs them.
SERIAL := StoreEqualsAMap|ReplacementsDuringPowerFailures|ReplacementsUnderFaults|Chaos|Durable|BoundsHold|ReferenceWithinEps
SERIAL := $(SERIAL)|TheClusterFollowsTimeDaemons|BestReadingAgainstAList|ProducerTableIsBounded|WholeCheckpoint|CheckFindsFlippedBits
SERIAL := $(SERIAL)|ScrubFindsAndRepairsDamage|D2CheckpointIsValidAfterAnyCrash|SingleNodeRebuildsAnyIndexFile|IndexDamage|Lookups|D4Damage
SERIAL := $(SERIAL)|FailoverAfterClosedConnection|TheBestConnectedVoterLeads|LeadershipMovesOnlyToVotersWithSpace|AllNodesDrainTogether

.DEFAULT_GOAL := help

.PHONY: help
help: ## this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' Makefile

.PHONY: build
build: ## build bin/wiberctl, without cgo, so that it needs no libraries
	CGO_ENABLED=0 $(GO) build -trimpath -o bin/wiberctl ./cmd/wiberctl

.PHONY: run
run: build ## build, then run a cluster of three nodes in the foreground (Ctrl-C stops it)
	./bin/wiberctl up

.PHONY: test
test: ## all tests; lists the slowest and the skipped ones, and installs nothing
	@$(GO) test -json -timeout 30m $(JOBS) $(TESTFLAGS) $(patsubst work,$(SLOWEST) work,$(PKG)) | $(REPORT) $(REPORTFLAGS)

.PHONY: test-java
test-java: ## Kafka's Java client, its tools, Spring Kafka, Streams and Connect, with Maven and JDK 17 or later; or only TESTS=ToolsTest#topics
	WIBER_JAVA_TESTS='$(TESTS)' $(GO) test -tags long -count=1 -v -timeout 30m -run '^TestJava' ./cmd/e2e

.PHONY: test-python
test-python: ## Quix Streams and Faust, which it installs in bin/python, with Python 3.11 or later
	python3 -m venv bin/python
	bin/python/bin/pip install --quiet --disable-pip-version-check -r cmd/e2e/testdata/python/requirements.txt
	WIBER_PYTHON='$(CURDIR)/bin/python/bin/python' $(GO) test -tags long -count=1 -v -timeout 30m -run '^TestPythonStreamProcessors$$' ./cmd/e2e

.PHONY: verify-kafka
verify-kafka: ## wiberctl verify against three brokers of Apache Kafka 4 whose leader is killed: KAFKA_LIBS=kafka/libs
	KAFKA_LIBS='$(abspath $(KAFKA_LIBS))' $(GO) test -tags long -count=1 -v -timeout 15m -run '^TestVerifyApacheKafka$$' ./cmd/e2e

.PHONY: run-stress
run-stress: ## 200 runs of "wiberctl run", 20 at a time, half of them killed: nothing may be left
	$(GO) test -tags long -count=1 -v -timeout 30m -run '^TestManyRuns$$' ./cmd/e2e

.PHONY: module
module: ## use package wibertest from another module, through replace and a git URL
	$(GO) test -tags long -count=1 -v -timeout 30m -run '^TestWibertestWorksThrough' ./cmd

.PHONY: race
# By default, each process sleeps for a second before it exits, and the scripts start hundreds.
race: export GORACE := atexit_sleep_ms=0 $(GORACE)
race: ## the tests under the race detector with 4 processors, and the concurrent packages with 1
	@$(GO) test -json -count=1 -vet=off -race -cpu 4 -timeout 30m -skip '^Test(Scripts|$(SERIAL))$$' $(call concurrent,./member ./controller ./topics/server ./topics/client ./...) | $(REPORT) -slowest 5
	@$(GO) test -json -count=1 -vet=off -race -cpu 4 -timeout 30m -run '^TestScripts$$/^(follow|pipes|pub|search|sub)$$' ./cmd/cli | $(REPORT) -slowest 0
	@CGO_ENABLED=0 $(GO) test -json -count=1 -vet=off -cpu 1 -timeout 30m -skip '^Test($(SERIAL))$$' $(call concurrent,./topics/server ./controller/... ./topics/... ./raftnode/...) | $(REPORT) -slowest 5

.PHONY: check
check: ## formatting, vet, linters, layers, compatibility with the releases, tidy modules, known vulnerabilities
	@GO="$(GO)" .ci/check

.PHONY: fmt
fmt: ## format all Go files
	gofmt -l -w $$(git ls-files '*.go')

.PHONY: sim
sim: ## simulated clusters: SEEDS=40 SECONDS=30, or one of them again: SEED=4711
	WIBER_SIM_SEED=$(SEED) WIBER_SIM_SEEDS=$(SEEDS) WIBER_SIM_SECONDS=$(SECONDS) $(GO) test -count=1 -v -timeout 60m ./member/sim

.PHONY: sim-scaling
sim-scaling: ## simulated clusters with changes of the nodes in every seed: FIRST=1 SEEDS=40 SECONDS=30, or SEED=4711
	WIBER_SIM_SCALING=1 WIBER_SIM_SEED=$(SEED) WIBER_SIM_FIRST=$(FIRST) WIBER_SIM_SEEDS=$(SEEDS) WIBER_SIM_SECONDS=$(SECONDS) $(GO) test -count=1 -v -timeout 0 -run '^TestSimSeeds$$' ./member/sim

.PHONY: sim-compaction
sim-compaction: ## simulated clusters whose clients write only to compacted topics: FIRST=1 SEEDS=40 SECONDS=30, or SEED=4711
	WIBER_SIM_COMPACTION=1 WIBER_SIM_SEED=$(SEED) WIBER_SIM_FIRST=$(FIRST) WIBER_SIM_SEEDS=$(SEEDS) WIBER_SIM_SECONDS=$(SECONDS) $(GO) test -count=1 -v -timeout 0 -run '^TestSimSeeds$$' ./member/sim

.PHONY: soak
soak: ## simulated clusters from ever new seeds, until one fails or Ctrl-C
	@for first in $$(seq $$(date +%s) 1000 9999999999); do \
		echo "seeds from $$first"; \
		WIBER_SIM_FIRST=$$first WIBER_SIM_SEEDS=100 WIBER_SIM_SECONDS=60 $(GO) test -count=1 -timeout 10h -run '^TestSim' ./member/sim || exit 1; \
	done

.PHONY: soak-real
soak-real: ## real processes with retention for MINUTES=30: a kill every KILL=60 seconds, an erased node every WIPE=300
	WIBER_SOAK_MINUTES=$(MINUTES) WIBER_SOAK_KILL_SECONDS=$(KILL) WIBER_SOAK_WIPE_SECONDS=$(WIPE) $(GO) test -tags long -count=1 -v -timeout 0 -run '^TestSoak$$' ./cmd/e2e

.PHONY: full-load
full-load: ## no node is killed for hanging during LOAD=10m of full load
	WIBER_LOAD_DURATION=$(LOAD) $(GO) test -tags long -count=1 -v -timeout 0 -run '^TestNoNodeIsKilledUnderFullLoad$$' ./cmd/e2e

.PHONY: power-cut
power-cut: ## power cuts of an ext4 image with all nodes on it, as root on Linux: CUTS=10
	WIBER_E2E_CUTS=$(CUTS) $(GO) test -tags long -count=1 -v -timeout 180m -run '^TestPowerCut' ./cmd/e2e

.PHONY: memory-cap
memory-cap: ## nodes in cgroups that are limited to spec.memory, as root on Linux
	$(GO) test -tags long -count=1 -v -timeout 30m -run '^TestMemoryCap' ./cmd/e2e

.PHONY: snapshot-memory
snapshot-memory: ## the heap that the snapshots of a large catalogue and shard need
	$(GO) test -tags long -count=1 -v -run '^TestSnapshotsNeedLittleMemory$$' ./member

.PHONY: kube
kube: ## the guide's commands with a real Kubernetes control plane from the PATH, and scaling, as root on Linux
	$(GO) test -tags long -count=1 -v -timeout 30m -run '^Test(Guide|Scaling)OnKubernetes$$' ./cmd/e2e

.PHONY: verify
verify: ## "wiberctl verify" with many seeds, a line for each: FIRST=1 SEEDS=40 SECONDS=30, PARALLEL=4 at a time
	WIBER_VERIFY_FIRST=$(FIRST) WIBER_VERIFY_SEEDS=$(SEEDS) WIBER_VERIFY_SECONDS=$(SECONDS) $(GO) test -tags long -count=1 -v -timeout 0 -parallel $(PARALLEL) -run '^TestVerifySeeds$$' ./cmd/e2e

.PHONY: verify-planted
verify-planted: ## "wiberctl verify" finds each of 13 planted bugs within 3 seeds, PARALLEL=4 at a time
	$(GO) test -tags long -count=1 -v -timeout 30m -parallel $(PARALLEL) -run '^TestVerifyFindsPlantedBugs$$' ./cmd/e2e

.PHONY: kill
kill: ## nodes and the controller killed at random: SECONDS=60, SEED=4711
	WIBER_E2E_KILL_SECONDS=$(SECONDS) WIBER_E2E_SEED=$(SEED) $(GO) test -count=1 -v -timeout 180m -run '^TestProcessesAreKilledAtRandom$$' ./cmd/e2e

.PHONY: scale
scale: ## 1, 3, 5, 3 and 1 nodes at 5,000 messages a second: pauses, time to Ready, and kills with SEED=4711
	WIBER_E2E_SEED=$(SEED) $(GO) test -tags long -count=1 -v -timeout 30m -run '^TestScale(UnderLoad|AddsAnEmptyNode|WithKills)$$' ./cmd/e2e

.PHONY: replace
replace: ## how long after a node's death its replacement is started, beyond the back-off
	$(GO) test -run '^$$' -bench '^BenchmarkReplacement' -benchtime 12x -timeout 60m ./cmd/e2e

.PHONY: idle-clusters
idle-clusters: ## processor time and memory of a controller with 20 idle clusters
	$(GO) test -run '^$$' -bench '^BenchmarkIdleClusters' -benchtime 6x -timeout 60m ./cmd/e2e

.PHONY: gap
gap: ## how long a publisher stops when the leader of its shard is killed: RUNS=20
	WIBER_E2E_GAP_RUNS=$(RUNS) $(GO) test -count=1 -v -timeout 60m -run '^TestLeaderKill' ./cmd/e2e

.PHONY: rollout
rollout: ## how long a publisher of 5,000 messages a second stops during a rollout
	$(GO) test -run '^$$' -bench '^BenchmarkRollout$$' -benchtime 6x -timeout 30m ./cmd/e2e

.PHONY: measure
measure: ## what three real nodes do, fsync on: rates, latencies, processor, syncs, memory, restarts
	$(GO) test -run '^$$' -bench '^BenchmarkMeasure' -benchtime 6x -timeout 60m ./cmd/e2e

.PHONY: measure-storage
measure-storage: ## freeing, compaction, restarts and rebuilds: MB=10000 of history on each node, REBUILDS=6, DURATION=600 and KEYS=1000000 for BENCH=Cleaning, BENCH=History, PROGRAM=another wiberctl
	WIBER_MEASURE_MB=$(MB) WIBER_MEASURE_REBUILDS=$(REBUILDS) WIBER_MEASURE_SECONDS=$(DURATION) WIBER_MEASURE_KEYS=$(KEYS) WIBER_E2E_PROGRAM=$(abspath $(PROGRAM)) $(GO) test -run '^$$' -bench '^BenchmarkStorage$(BENCH)' -benchtime 6x -timeout 180m ./cmd/e2e

.PHONY: screenshots
screenshots: ## replace the screenshots in docs/img (needs chromium)
	WIBER_SCREENSHOTS="$(CURDIR)/docs/img" $(GO) test -count=1 -v -run '^TestPage$$' ./cmd/e2e

.PHONY: bench
bench: ## Go benchmarks: BENCH=pattern COUNT=6 PKG=./topics/...
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(COUNT) $(PKG)

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME=10s each
	@GO="$(GO)" .ci/fuzz $(FUZZTIME)

.PHONY: release
release: ## archives for Linux and macOS in dist/, with static binaries, completions and checksums
	@GO="$(GO)" .ci/release dist $(PLATFORMS)

.PHONY: record-release
record-release: ## store the lists and a data root of a release in testdata: COMMIT=0ee8579d
	WIBER_RELEASE=$(COMMIT) $(GO) test -tags long -count=1 -v -run '^TestRecord' ./cmd/internal/promises

.PHONY: clean
clean: ## remove bin/ and dist/; the data in .data stays
	rm -rf bin dist
