package verify

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// stage is what a play acts on. After an interrupt, its methods return at once.
type stage interface {
	// inject starts a fault, which ends with heal or with the play.
	inject(spec v1alpha1.FaultSpec) (heal func())
	// hold lets time pass.
	hold(d time.Duration)
	// await waits for a limited time until the nodes serve all partitions.
	await(nodes ...string)
	// fill publishes enough for the nodes to save a checkpoint.
	fill()
	// currentLeaders is that of the observer.
	currentLeaders() (partitions []string, catalogue string)
}

// scene is one performance of a play.
type scene struct {
	stage
	random *rand.Rand
	nodes  []string
	topic  string
}

// play is a single fault, or a sequence of faults that is aimed at one kind of bug.
type play struct {
	name  string
	peers bool // it needs several nodes
	kills bool // it needs nodes on the controller's machine
	run   func(scene)
}

var plays = []play{
	{name: "leader-returns-last", peers: true, kills: true, run: leaderReturnsLast},
	{name: "stale-leader", peers: true, run: staleLeader},
	{name: "lost-responses", run: lostResponses},
	{name: "refused-batches", run: refusedBatches},
	{name: "slow-disks", run: slowDisks},
	{name: "restart-all", kills: true, run: restartAll},

	{name: "kill", kills: true, run: func(s scene) { s.single(on(v1alpha1.FaultKill, s.leader())) }},
	{name: "pause", run: func(s scene) { s.single(on(v1alpha1.FaultPause, s.leader())) }},
	{name: "partition", peers: true, run: partition},
	{name: "delay", peers: true, run: func(s scene) { s.single(slow(v1alpha1.FaultDelay, s.between(50, 600), pick(s, s.nodes))) }},
	{name: "slow-disk", run: func(s scene) { s.single(slow(v1alpha1.FaultSlowDisk, s.between(50, 1200), s.leader())) }},
	{name: "full-disk", run: func(s scene) { s.single(on(v1alpha1.FaultFullDisk, s.leader())) }},
	{name: "drop-response", run: func(s scene) { s.single(s.onRequests(v1alpha1.FaultDropResponse)) }},
	{name: "delay-response", run: delayResponse},
	{name: "kafka-error", run: kafkaError},
	{name: "quiet", run: func(s scene) { s.hold(s.between(1000, 3000)) }},
}

// PlayNames returns the names of all plays.
func PlayNames() (names []string) {
	for _, p := range plays {
		names = append(names, p.name)
	}
	return names
}

// choosePlays returns the named plays, or without names all that the cluster allows. skipped says
// which of those were left out, and why. local is true if the controller can kill every node.
func choosePlays(names []string, nodes int, local bool) (chosen []play, skipped []string, err error) {
	for _, name := range names {
		if !slices.Contains(PlayNames(), name) {
			return nil, nil, fmt.Errorf("unknown play %q; the plays are %s", name, strings.Join(PlayNames(), ", "))
		}
	}
	for _, p := range plays {
		need := ""
		switch {
		case len(names) > 0 && !slices.Contains(names, p.name):
			continue
		case p.peers && nodes < 2:
			need = "several nodes"
		case p.kills && !local:
			need = "all nodes on the controller's machine"
		default:
			chosen = append(chosen, p)
			continue
		}
		if len(names) > 0 {
			return nil, nil, fmt.Errorf("the play %s needs %s", p.name, need)
		}
		skipped = append(skipped, fmt.Sprintf("The play %s was skipped, because it needs %s.", p.name, need))
	}
	return chosen, skipped, nil
}

// schedule yields the plays in endless rounds, each in a new order. A play gets random numbers of
// its own, so what it does has no effect on the later ones.
func schedule(seed uint64, plays []play) iter.Seq2[play, *rand.Rand] {
	return func(yield func(play, *rand.Rand) bool) {
		random := rand.New(rand.NewPCG(seed, 0))
		for {
			for _, i := range random.Perm(len(plays)) {
				if !yield(plays[i], rand.New(rand.NewPCG(seed, random.Uint64()))) {
					return
				}
			}
		}
	}
}

// leaderReturnsLast finds acknowledgements that come before the disk has the data. The followers
// lose the writes that wait, and elect a leader among themselves.
func leaderReturnsLast(s scene) {
	leader := s.leader()
	followers := s.others(leader)
	healDisks := s.inject(slow(v1alpha1.FaultSlowDisk, 700*time.Millisecond, followers...))
	s.hold(s.between(1500, 2200))
	startFollowers := s.inject(on(v1alpha1.FaultKill, followers...))
	s.inject(on(v1alpha1.FaultKill, leader))
	healDisks()
	startFollowers()
	s.await(followers...)
	s.hold(500 * time.Millisecond)
}

// staleLeader finds reads that a leader answers alone. It resumes without having noticed that the
// others have a new leader. A read also needs the catalogue, so the play prefers its leader.
func staleLeader(s scene) {
	leader := s.leader()
	if partitions, catalogue := s.currentLeaders(); catalogue != "" && slices.Contains(partitions, catalogue) {
		leader = catalogue
	}
	resume := s.inject(on(v1alpha1.FaultPause, leader))
	s.inject(on(v1alpha1.FaultPartition, leader))
	s.await(s.others(leader)...)
	s.hold(s.between(1500, 2000))
	resume()
	s.hold(time.Second)
}

// lostResponses finds retries that are stored again. Slow disks keep several batches of each
// producer in flight, and all of them lose their responses when the connection closes.
func lostResponses(s scene) {
	s.inject(slow(v1alpha1.FaultSlowDisk, s.between(80, 150), s.nodes...))
	for range 3 {
		s.hold(s.between(700, 1000))
		heal := s.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultDropResponse, Request: v1alpha1.RequestProduce, Topic: s.topic})
		s.hold(250 * time.Millisecond)
		heal()
	}
}

// refusedBatches finds batches that overtake each other. With slow disks, a producer's next batch is
// on its way when one is refused.
func refusedBatches(s scene) {
	s.inject(slow(v1alpha1.FaultSlowDisk, s.between(80, 150), s.nodes...))
	for range 3 {
		s.hold(s.between(400, 600))
		heal := s.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKafkaError, Request: v1alpha1.RequestProduce, Topic: s.topic, Error: "NOT_ENOUGH_REPLICAS", Count: 1})
		s.hold(400 * time.Millisecond)
		heal()
	}
}

// slowDisks finds wrong answers about writes that are still pending. They take longer than the
// publishers over HTTP wait.
func slowDisks(s scene) {
	s.inject(slow(v1alpha1.FaultSlowDisk, s.between(400, 600), s.nodes...))
	s.hold(s.between(2500, 3500))
}

// restartAll finds state that checkpoints leave out. After the restart, producers continue with
// their numbers, and old ids are sent again.
func restartAll(s scene) {
	s.fill()
	s.hold(s.between(1200, 1800))
	restart := s.inject(on(v1alpha1.FaultKill, s.nodes...))
	s.hold(s.between(100, 500))
	restart()
	s.await(s.nodes...)
	s.hold(time.Second)
}

// partition cuts a node off from all its peers or from one, in both directions or in one.
func partition(s scene) {
	node := s.leader()
	spec := on(v1alpha1.FaultPartition, node)
	spec.OneWay = s.random.IntN(3) == 0
	if s.random.IntN(3) == 0 {
		spec.Peers = []string{pick(s, s.others(node))}
	}
	s.inject(spec)
	s.hold(s.between(2500, 4000)) // links close after 2 s
}

func delayResponse(s scene) {
	spec := s.onRequests(v1alpha1.FaultDelayResponse)
	spec.Delay = v1alpha1.Duration(s.between(200, 1500))
	s.single(spec)
}

// kafkaError fails a few requests with an error after which clients retry.
func kafkaError(s scene) {
	spec := s.onRequests(v1alpha1.FaultKafkaError)
	codes := []string{"NOT_LEADER_OR_FOLLOWER", "NOT_ENOUGH_REPLICAS", "REQUEST_TIMED_OUT"}
	switch spec.Request {
	case v1alpha1.RequestFetch:
		codes = []string{"NOT_LEADER_OR_FOLLOWER"}
	case v1alpha1.RequestOffsetCommit:
		codes = []string{"NOT_COORDINATOR", "COORDINATOR_LOAD_IN_PROGRESS"}
	}
	spec.Error = pick(s, codes)
	s.single(spec)
}

// single plays one fault.
func (s scene) single(spec v1alpha1.FaultSpec) {
	s.inject(spec)
	s.hold(s.between(1200, 2500))
}

// onRequests returns a fault for a few requests of one kind, on all nodes.
func (s scene) onRequests(action v1alpha1.FaultAction) v1alpha1.FaultSpec {
	request := pick(s, []v1alpha1.FaultRequest{v1alpha1.RequestProduce, v1alpha1.RequestProduce, v1alpha1.RequestFetch, v1alpha1.RequestOffsetCommit})
	return v1alpha1.FaultSpec{Action: action, Request: request, Topic: s.topic, Count: 1 + s.random.IntN(10)}
}

// leader returns the leader of a random partition, or a random node if that has none.
func (s scene) leader() string {
	partitions, _ := s.currentLeaders()
	leader, node := pick(s, partitions), pick(s, s.nodes)
	if slices.Contains(s.nodes, leader) {
		return leader
	}
	return node
}

func (s scene) others(node string) []string {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n string) bool { return n == node })
}

// between returns a random time between two numbers of milliseconds.
func (s scene) between(least, most int) time.Duration {
	return time.Duration(least+s.random.IntN(most-least+1)) * time.Millisecond
}

func pick[T any](s scene, from []T) T { return from[s.random.IntN(len(from))] }

func on(action v1alpha1.FaultAction, nodes ...string) v1alpha1.FaultSpec {
	return v1alpha1.FaultSpec{Action: action, Nodes: nodes}
}

func slow(action v1alpha1.FaultAction, delay time.Duration, nodes ...string) v1alpha1.FaultSpec {
	return v1alpha1.FaultSpec{Action: action, Nodes: nodes, Delay: v1alpha1.Duration(delay)}
}
