package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// The Pods defined in manifests/kubernetes form a cluster that survives restarts and a rolling
// update. This test creates the Pods itself. In the test that "make kube" runs, a real Kubernetes
// control plane creates them.
func TestKubernetesManifests(t *testing.T) {
	t.Parallel()
	k := newKubelet(t)
	k.setFiles("Secret/wiber", map[string][]byte{"key": []byte(strings.Repeat("01", 32))})
	objects := k.kustomize()
	set, nodes := objects["StatefulSet/wiber"], objects["StatefulSet/wiber"].pods()
	if set.Spec.PodManagementPolicy != "Parallel" {
		t.Fatal("the first Pod cannot become ready alone, so Kubernetes would never start the others")
	}
	set.Spec.Template.Spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds = 0 // saves time; only a scale-down needs it
	k.serveScale(len(nodes))
	page := k.start(objects["Deployment/wiber-page"].pods()[0])
	for _, node := range nodes {
		k.start(node)
	}
	k.awaitObserved(page, true)
	if out := page.run("status"); !strings.Contains(out, "wiber-2") {
		t.Errorf("status prints:\n%s", out)
	}

	t.Log("a restart through the page's controller")
	page.run("restart", "wiber-1")
	k.awaitObserved(page, true)

	t.Log("a change of access, which needs no restart")
	if _, err := k.client("shop", 0).Publish(t.Context(), client.Message{Topic: "orders.shop"}); err == nil {
		t.Error("shop may publish before it is in spec.access")
	}
	file := strings.Replace(readPage(t, "manifests/kubernetes/cluster.yaml"), "  access:\n", "  access:\n    - {name: shop, write: '*'}\n", 1)
	k.setFiles("ConfigMap/wiber", map[string][]byte{"cluster.yaml": []byte(file)})
	password := strings.TrimSpace(k.pod("wiber-0").run("password", "shop"))
	web := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: k.dial, TLSClientConfig: k.clientTLS()}}
	for _, address := range []string{"wiber-0.wiber:9301", "wiber-1.wiber:9301", "wiber-2.wiber:9301", "wiber:9301", "wiber-page:8080"} {
		eventually(t, 30*time.Second, "shop may publish at "+address, func() error {
			return postHello(web, "https://shop:"+password+"@"+address+"/topics/orders.shop/messages")
		})
	}
	k.awaitObserved(page, true)

	t.Log("a change of another setting, which waits for a rolling update")
	k.setFiles("ConfigMap/wiber", map[string][]byte{"cluster.yaml": []byte(file + "  dedupIds: 5000\n")})
	k.awaitObserved(page, false)

	t.Log("a rolling update under load")
	finish := k.startLoad()
	for _, node := range slices.Backward(nodes) {
		old := k.pod(node.Metadata.Name)
		old.delete(old.grace())
		if code := old.exitCode.Load(); code != 0 {
			t.Errorf("%s exited with code %d", node.Metadata.Name, code)
		}
		k.start(node).awaitReady()
	}
	finish()
	k.awaitObserved(page, true)

	var restarts []string
	for _, p := range k.pods {
		restarts = append(restarts, slices.Repeat([]string{p.Metadata.Name}, int(p.restarts.Load()))...)
	}
	if !slices.Equal(restarts, []string{"wiber-1"}) {
		t.Errorf("these containers were restarted: %v; only one restart of wiber-1 was requested", restarts)
	}
}

// kustomize reads the objects in manifests/kubernetes and returns them, keyed by "Kind/name". It
// also registers the ConfigMaps and Services with the kubelet.
func (k *kubelet) kustomize() map[string]kubeObject {
	type kustomization struct {
		Resources          []string
		ConfigMapGenerator []struct {
			Name  string
			Files []string
		}
	}
	folder := decodeManifests[kustomization](k.t, "kustomization.yaml")[0]
	for _, generator := range folder.ConfigMapGenerator {
		files := map[string][]byte{}
		for _, name := range generator.Files {
			files[name] = []byte(readPage(k.t, "manifests/kubernetes/"+name))
		}
		k.setFiles("ConfigMap/"+generator.Name, files)
	}
	objects := map[string]kubeObject{}
	for _, name := range folder.Resources {
		for _, o := range decodeManifests[kubeObject](k.t, name) {
			objects[o.Kind+"/"+o.Metadata.Name] = o
		}
	}
	k.setServices(slices.DeleteFunc(slices.Collect(maps.Values(objects)), func(o kubeObject) bool { return o.Kind != "Service" }))
	return objects
}

// decodeManifests decodes the YAML documents of a file in manifests/kubernetes. It converts each
// document to JSON first, because the JSON decoder ignores the case of field names, so T needs no
// struct tags.
func decodeManifests[T any](t *testing.T, name string) (documents []T) {
	t.Helper()
	for decoder := yaml.NewDecoder(strings.NewReader(readPage(t, "manifests/kubernetes/"+name))); ; {
		var tree any
		err := decoder.Decode(&tree)
		if err == io.EOF {
			return documents
		}
		var document T
		text, _ := json.Marshal(tree)
		if err = errors.Join(err, json.Unmarshal(text, &document)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		documents = append(documents, document)
	}
}

// pods returns the Pods of a StatefulSet or a Deployment.
func (o kubeObject) pods() (pods []kubeObject) {
	for i := range o.Spec.Replicas {
		p := *o.Spec.Template
		p.Metadata.Name = fmt.Sprint(o.Metadata.Name, "-", i)
		p.Spec.Hostname, p.Spec.Subdomain = p.Metadata.Name, o.Spec.ServiceName
		p.Spec.Volumes = slices.Clone(p.Spec.Volumes)
		for _, claim := range o.Spec.VolumeClaimTemplates {
			v := podVolume{Name: claim.Metadata.Name}
			v.PersistentVolumeClaim.ClaimName = v.Name + "-" + p.Metadata.Name
			p.Spec.Volumes = append(p.Spec.Volumes, v)
		}
		if p.Spec.AutomountServiceAccountToken {
			p.Spec.Volumes = append(p.Spec.Volumes, podVolume{Name: "account", Projected: new(struct{})})
			p.Spec.Containers = slices.Clone(p.Spec.Containers)
			c := &p.Spec.Containers[0]
			c.VolumeMounts = append(slices.Clip(c.VolumeMounts), struct{ Name, MountPath string }{"account", accountFolder})
		}
		pods = append(pods, p)
	}
	return pods
}

func (p *pod) awaitReady() {
	p.k.t.Helper()
	eventually(p.k.t, time.Minute, p.Metadata.Name+" is ready", func() error {
		if !p.ready.Load() {
			return errors.New("its probes fail")
		}
		return nil
	})
}

// run runs wiberctl in the container, and returns its standard output.
func (p *pod) run(args ...string) string {
	t := p.k.t
	t.Helper()
	var problem strings.Builder
	cmd := p.exec(limited(t), append([]string{"/wiberctl"}, args...)...)
	cmd.Stderr = &problem
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: wiberctl %s: %v\n%s%s", p.Metadata.Name, strings.Join(args, " "), err, out, &problem)
	}
	return string(out)
}

var podNodes = []string{"wiber-0", "wiber-1", "wiber-2"}

// awaitObserved waits until the controller in the Pod that serves the web page reports all nodes as
// ready. If current is true, the cluster's Ready condition must also be true, which means that the
// nodes run with the current settings. If current is false, that condition must not be true. The
// requests go through a forwarded port and need no password.
func (k *kubelet) awaitObserved(page *pod, current bool) {
	k.t.Helper()
	k.awaitNodes(page, len(podNodes), current)
}

// awaitNodes is awaitObserved for a cluster that has count nodes, and none that is leaving.
func (k *kubelet) awaitNodes(page *pod, count int, current bool) {
	k.t.Helper()
	page.awaitReady()
	for i := range count {
		k.pod(fmt.Sprint("wiber-", i)).awaitReady()
	}
	forwarded := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return page.forward("8080") }}}
	eventually(k.t, time.Minute, fmt.Sprintf("the controller shows %d ready nodes", count), func() error {
		var c v1alpha1.Cluster
		err := getJSONBy(forwarded, "http://127.0.0.1:8080/apis/wiber.dev/v1alpha1/clusters/default", &c)
		ready := v1alpha1.IsConditionTrue(c.Status.Conditions, v1alpha1.ClusterReady)
		if err == nil && (c.Status.ObservedGeneration != c.Generation || c.Status.ReadyNodes != count || len(c.AllNodes()) != count || ready != current) {
			err = fmt.Errorf("%+v", c.Status)
		}
		return err
	})
}

// clientTLS returns a TLS configuration that trusts the certificate printed by "wiberctl
// certificate".
func (k *kubelet) clientTLS() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(k.pod("wiber-0").run("certificate")))
	return &tls.Config{RootCAs: roots}
}

// client returns a client that runs outside the Pods and logs in with the given name. It tries the
// node podNodes[first] before the others.
func (k *kubelet) client(name string, first int) *client.Client {
	k.t.Helper()
	password := strings.TrimSpace(k.pod("wiber-0").run("password", name))
	o := client.Options{Clock: clock, Deadline: busy * time.Minute, Timeout: busy * 10 * time.Second, TLS: k.clientTLS(),
		Login: func() (string, string, error) { return name, password, nil },
		Dial:  func(ctx context.Context, addr string) (net.Conn, error) { return k.dial(ctx, "tcp", addr) }}
	for _, node := range slices.Concat(podNodes[first:], podNodes[:first]) {
		o.Nodes = append(o.Nodes, node+".wiber:9101")
	}
	c, err := client.New(o)
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { c.Close() })
	return c
}

func postHello(c *http.Client, url string) error {
	resp, err := c.Post(url, "text/plain", strings.NewReader("hello"))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return nil
}

// startLoad starts one publisher for each node. Each publisher sends to its own four topics in
// turn, and waits 20 ms after each receipt. The returned function stops the publishers, checks that
// every message is stored once and in order, and returns the longest wait for a receipt.
func (k *kubelet) startLoad() (finish func() time.Duration) {
	const topics = 4
	t := k.t
	k.loads++
	prefix := fmt.Sprint("orders.load", k.loads)
	topic := func(publisher, n int) string { return fmt.Sprintf("%s-%d-%d", prefix, publisher, n%topics) }
	var (
		wg      sync.WaitGroup
		stopped atomic.Bool
		pause   longest
		sent    = make([]int, len(podNodes))
	)
	t.Cleanup(wg.Wait)
	for i := range podNodes {
		c := k.client("billing", i)
		send := func() bool {
			_, err := c.Publish(t.Context(), client.Message{Topic: topic(i, sent[i]), Value: fmt.Append(nil, sent[i])})
			if t.Context().Err() == nil {
				k.check(err)
			}
			sent[i]++
			return err == nil
		}
		for range topics { // creates the topics
			send()
		}
		wg.Go(func() {
			for ok := true; ok && !stopped.Load(); wait(20 * time.Millisecond) {
				begin := clock.Mono()
				ok = send()
				pause.took(clock.Mono() - begin)
			}
		})
	}
	return func() time.Duration {
		stopped.Store(true)
		wg.Wait()
		reader, total := k.client("billing", 0), 0
		for i := range podNodes {
			for first := range topics {
				h := reader.History(t.Context(), topic(i, first), client.HistoryOptions{Read: wire.ReadLinearizable})
				n := first
				for ; h.Next() && string(h.Message().Value) == fmt.Sprint(n); n += topics {
					total++
				}
				if h.Err() != nil || n < sent[i] || n >= sent[i]+topics || h.Next() {
					t.Errorf("%s differs at message %d of %d: %v", topic(i, first), n, sent[i], h.Err())
				}
				h.Close()
			}
		}
		t.Logf("%d messages were published and read back; the longest pause was %v", total, pause.get().Round(time.Millisecond))
		return pause.get()
	}
}
