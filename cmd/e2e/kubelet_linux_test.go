package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// kubelet runs Pods as processes. It stands in for the kubelet, the container runtime, the network
// and the DNS server of a Kubernetes cluster. Each Pod has its own network, address, pids and root
// folder. Resources and seccomp profiles are ignored.
type kubelet struct {
	t          *testing.T
	dir        string
	net        *network
	binary     string   // the path of wiberctl in the image
	entrypoint []string // the image's ENTRYPOINT, from the Dockerfile
	http       *http.Client
	loads      int // the calls of startLoad

	mu       sync.Mutex // guards the fields below, and the files in the Pods' root folders
	pods     []*pod     // all Pods that were started, including deleted ones
	services []kubeObject
	files    map[string]map[string][]byte // file contents, by "ConfigMap/NAME" or "Secret/NAME" and file name
	names    map[string]string            // maps DNS names to IP addresses
}

// kubeObject is a Kubernetes object of any kind. It has only the fields that the tests need.
type kubeObject struct {
	Kind     string
	Metadata kubeMeta
	Spec     struct {
		podSpec
		// Service
		ClusterIP                string
		PublishNotReadyAddresses bool
		Selector                 map[string]any
		// StatefulSet and Deployment
		Replicas             int
		ServiceName          string
		PodManagementPolicy  string
		Template             *kubeObject
		VolumeClaimTemplates []kubeObject
	}
}

type kubeMeta struct {
	Name, UID, DeletionTimestamp string
	Labels                       map[string]string
}

// bridgeAddress is the address from which the kubelet and the tests connect to Pods.
const bridgeAddress = "10.0.0.254"

// apiPort is the port of the test's API server at bridgeAddress.
const apiPort = "6443"

// newKubelet creates the Pods' network and builds the program that they run. It skips the test if
// this process is not allowed to create network namespaces.
func newKubelet(t *testing.T) *kubelet {
	t.Helper()
	need(t, "setpriv", "unshare")
	k := &kubelet{t: t, dir: t.TempDir(), net: newNetwork(t), files: map[string]map[string][]byte{}, names: map[string]string{}}
	k.http = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: k.dial}}
	t.Cleanup(k.close)
	k.buildImage()
	return k
}

// buildImage takes the place of building a container image. It builds wiberctl as "make build"
// does, and reads the program's path and the entry point from the Dockerfile.
func (k *kubelet) buildImage() {
	k.t.Helper()
	const build = `CGO_ENABLED=0 go build -trimpath -o "$0" github.com/wiber/wiber/cmd/wiberctl && chmod 755 "$0"`
	if out, err := exec.Command("sh", "-c", build, filepath.Join(k.dir, "wiberctl")).CombinedOutput(); err != nil {
		k.t.Fatalf("build wiberctl: %v\n%s", err, out)
	}
	dockerfile := readPage(k.t, "manifests/kubernetes/Dockerfile")
	m := regexp.MustCompile(`(?ms)^FROM scratch\nCOPY \S+ bin/wiberctl (\S+)$.*^ENTRYPOINT ([^\n]*)`).FindStringSubmatch(dockerfile)
	if m == nil || json.Unmarshal([]byte(m[2]), &k.entrypoint) != nil {
		k.t.Fatalf("the Dockerfile is not understood:\n%s", dockerfile)
	}
	k.binary = m[1]
}

// close kills all Pods, and shows their logs if the test has failed.
func (k *kubelet) close() {
	for _, p := range k.pods {
		p.delete(0)
		if log := p.log(); k.t.Failed() {
			k.t.Logf("--- %s at %s\n%s", p.Metadata.Name, p.address, log[max(0, len(log)-4000):])
		}
	}
}

func (k *kubelet) check(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Error(err)
	}
}

// inside runs f in the network namespace of s.
func (s *namespaces) inside(f func() error) error { return inNetwork("/proc/"+s.pid()+"/ns/net", f) }

// dial connects to a Pod as a client in another Pod would. The host in address is an IP address or
// a DNS name that a Service provides.
func (k *kubelet) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address)
	if net.ParseIP(host) == nil {
		k.mu.Lock()
		host = k.names[host]
		k.mu.Unlock()
	}
	if host == "" {
		return nil, fmt.Errorf("%s: no such host", address)
	}
	return k.net.dial(ctx, network, net.JoinHostPort(host, port))
}

// setServices replaces the list of Services. The Services determine which DNS names the Pods get.
func (k *kubelet) setServices(services []kubeObject) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.services = services
}

// publishNames finds the DNS names that the Services give to a Pod, and makes them resolve to the
// Pod's address. After a Pod is deleted, its names still resolve to the old address until another
// Pod takes them over. This imitates the stale caches of real DNS servers.
func (k *kubelet) publishNames(p *pod, ready bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := maps.Clone(k.names)
	for _, s := range k.services {
		if !s.selects(p) || !ready && !s.Spec.PublishNotReadyAddresses {
			continue
		}
		k.names[s.Metadata.Name] = p.address
		if s.Spec.ClusterIP == "None" && s.Metadata.Name == p.Spec.Subdomain {
			k.names[p.Spec.Hostname+"."+p.Spec.Subdomain] = p.address
		}
	}
	if !maps.Equal(before, k.names) {
		for _, p := range k.pods {
			k.writeHostsLocked(p)
		}
	}
}

func (s *kubeObject) selects(p *pod) bool {
	for label, value := range s.Spec.Selector {
		if p.Metadata.Labels[label] != value {
			return false
		}
	}
	return len(s.Spec.Selector) > 0
}

func (k *kubelet) writeHostsLocked(p *pod) {
	hosts := "127.0.0.1 localhost\n"
	for name, address := range k.names {
		hosts += address + " " + name + "\n"
	}
	path := filepath.Join(p.root, "etc", "hosts")
	k.check(os.WriteFile(path+".new", []byte(hosts), 0o644))
	k.check(os.Rename(path+".new", path))
}

// setFiles creates or changes a ConfigMap or a Secret, and updates its files in the Pods that mount
// it. source is "ConfigMap/NAME" or "Secret/NAME".
func (k *kubelet) setFiles(source string, files map[string][]byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if maps.EqualFunc(k.files[source], files, slices.Equal) {
		return
	}
	k.files[source] = files
	for _, p := range k.pods {
		k.projectLocked(p, source)
	}
}

// projectLocked writes the files of a ConfigMap or a Secret into a Pod, as Kubernetes does. The
// files' owner is root, and their group is the Pod's fsGroup. Each version of the files gets a new
// folder, and the symbolic link "..data" is then switched to that folder.
func (k *kubelet) projectLocked(p *pod, source string) {
	for at, v := range p.mounts() {
		from, mode := v.files()
		if from != source {
			continue
		}
		at = filepath.Join(p.root, at)
		version, err := os.MkdirTemp(at, "..version")
		k.check(err)
		k.check(os.Chmod(version, 0o755))
		for name, content := range k.files[source] {
			k.check(os.WriteFile(filepath.Join(version, name), content, mode))
			k.check(os.Chown(filepath.Join(version, name), 0, p.Spec.SecurityContext.FSGroup))
			// Ignore the error: the link already exists if an earlier version had this file.
			os.Symlink(filepath.Join("..data", name), filepath.Join(at, name))
		}
		k.check(os.Symlink(filepath.Base(version), filepath.Join(at, "..data.new")))
		k.check(os.Rename(filepath.Join(at, "..data.new"), filepath.Join(at, "..data")))
	}
}

// pod returns the newest Pod whose name begins with prefix, or nil.
func (k *kubelet) pod(prefix string) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range slices.Backward(k.pods) {
		if strings.HasPrefix(p.Metadata.Name, prefix) {
			return p
		}
	}
	return nil
}
