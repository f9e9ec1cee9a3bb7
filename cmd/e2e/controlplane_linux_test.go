//go:build long

package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// apiServer is reachable only inside the network namespace of the tests' kubelet.
	apiServer = "https://127.0.0.1:" + apiPort
	apiToken  = "test"
	inDefault = "/api/v1/namespaces/default/"
)

// controlPlane is a real Kubernetes control plane. Its Pods are run by the tests' own kubelet,
// which starts them as ordinary processes instead of containers.
type controlPlane struct {
	*kubelet
	api        *http.Client
	kubeconfig string
}

// needKubernetes fails the test if the programs of Kubernetes are missing.
func needKubernetes(t *testing.T) {
	for _, program := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf(`%s is not in the PATH. Get the programs from https://kubernetes.io/releases/download and https://etcd.io, or from conda-forge:
	micromamba create -p ~/kube -c conda-forge kubernetes-server kubernetes-client etcd
	PATH=~/kube/bin:$PATH make kube`, program)
		}
	}
}

// newControlPlane starts Kubernetes with three machines and five volumes. Its namespace "default"
// accepts only Pods that meet the restricted Pod Security Standard, and their accounts need Roles.
func newControlPlane(k *kubelet) *controlPlane {
	c := &controlPlane{kubelet: k, api: &http.Client{Timeout: time.Minute,
		Transport: &http.Transport{DialContext: k.dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}
	c.kubeconfig = c.write("kubeconfig", fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: test,
  clusters: [{name: test, cluster: {server: %q, insecure-skip-tls-verify: true}}],
  users: [{name: test, user: {token: %s}}], contexts: [{name: test, context: {cluster: test, user: test}}]}`, apiServer, apiToken))
	signer, err := rsa.GenerateKey(rand.Reader, 2048)
	k.check(err)
	accounts := c.write("accounts.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(signer)})))

	c.daemon("etcd", "--data-dir=etcd")
	c.daemon("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=certificates", "--advertise-address="+bridgeAddress,
		"--token-auth-file="+c.write("tokens", apiToken+",admin,1,system:masters\n"), "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer="+apiServer, "--service-account-key-file="+accounts, "--service-account-signing-key-file="+accounts,
		"--authorization-mode=RBAC",
		// This plugin would keep Pods off the test's machines, which never report that they are
		// ready.
		"--disable-admission-plugins=TaintNodesByCondition")
	eventually(k.t, time.Minute, "the API server is ready", func() error { return c.call("GET", inDefault, "", nil) })
	client := []string{"--kubeconfig=" + c.kubeconfig, "--leader-elect=false", "--secure-port=0"}
	c.daemon("kube-scheduler", client...)
	c.daemon("kube-controller-manager", append(client, "--controllers=statefulset,deployment,replicaset,disruption,serviceaccount,persistentvolume-binder,garbagecollector")...)

	k.check(c.call("PATCH", inDefault, `{"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, nil))
	port := k.serveStreams()
	for _, name := range []string{"m1", "m2", "m3"} {
		k.check(c.call("POST", "/api/v1/nodes", fmt.Sprintf(`{"metadata": {"name": %[1]q, "labels": {"kubernetes.io/hostname": %[1]q}},
			"status": {"capacity": {"cpu": "4", "memory": "8Gi", "pods": "10"}, "addresses": [{"type": "InternalIP", "address": %q}],
			"daemonEndpoints": {"kubeletEndpoint": {"Port": %d}}}}`, name, bridgeAddress, port), nil))
	}
	for i := range 5 {
		k.check(c.call("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{"metadata": {"name": "v%d"},
			"spec": {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}}`, i), nil))
	}
	eventually(k.t, time.Minute, "the controllers run", func() error { return c.call("GET", inDefault+"serviceaccounts/default", "", nil) })
	var syncing sync.WaitGroup
	syncing.Go(c.syncLoop)
	k.t.Cleanup(syncing.Wait)
	return c
}

// write writes a file and returns its path.
func (c *controlPlane) write(name, text string) string {
	path := filepath.Join(c.dir, name)
	c.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// daemon runs a program until the test ends.
func (c *controlPlane) daemon(program string, args ...string) {
	var log bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir = c.dir
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := c.net.bridge.inside(cmd.Start); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if c.t.Failed() {
			c.t.Logf("--- %s\n%s", program, log.Bytes()[max(0, log.Len()-1500):])
		}
	})
}

// call sends a request to the API server, and decodes the response into result unless that is nil.
func (c *controlPlane) call(method, path, body string, result any) error {
	r, err := http.NewRequest(method, apiServer+strings.TrimSuffix(path, "/"), strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+apiToken)
	r.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.api.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	case result != nil:
		return json.Unmarshal(answer, result)
	}
	return nil
}

// apiList returns all objects of a kind.
func apiList[T any](c *controlPlane, kind string) []T {
	var list struct{ Items []T }
	c.check(c.call("GET", inDefault+kind, "", &list))
	return list.Items
}

// apiFiles is a ConfigMap or a Secret. T is string for a ConfigMap. It is []byte for a Secret,
// because the API server sends the content of a Secret in base64.
type apiFiles[T string | []byte] struct {
	Metadata kubeMeta
	Data     map[string]T
}

func (f apiFiles[T]) content() map[string][]byte {
	files := map[string][]byte{}
	for name, data := range f.Data {
		files[name] = []byte(data)
	}
	return files
}

// syncLoop starts and deletes the Pods that the API server lists, and reports their status.
func (c *controlPlane) syncLoop() {
	started := map[string]*pod{}    // the Pods that were started, by Pod uid
	reported := map[string]string{} // the last status sent to the API server, by Pod uid
	for ; c.t.Context().Err() == nil; wait(250 * time.Millisecond) {
		// List the Pods first, so that the lists below are at least as new and include the
		// Services, ConfigMaps and Secrets that these Pods need.
		objects := apiList[kubeObject](c, "pods")
		c.setServices(apiList[kubeObject](c, "services"))
		for _, f := range apiList[apiFiles[string]](c, "configmaps") {
			c.setFiles("ConfigMap/"+f.Metadata.Name, f.content())
		}
		for _, f := range apiList[apiFiles[[]byte]](c, "secrets") {
			c.setFiles("Secret/"+f.Metadata.Name, f.content())
		}
		for _, o := range objects {
			uid, path := o.Metadata.UID, inDefault+"pods/"+o.Metadata.Name
			switch p := started[uid]; {
			case o.Spec.NodeName == "": // not scheduled yet
			case p == nil:
				if o.Spec.AutomountServiceAccountToken {
					c.projectAccount(o.Spec.ServiceAccountName)
				}
				started[uid] = c.start(o)
			case o.Metadata.DeletionTimestamp != "":
				if p.terminate(p.grace()); p.gone() {
					c.check(c.call("DELETE", path, fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, uid), nil))
				}
			default:
				if status := p.status(); status != reported[uid] {
					reported[uid] = status
					c.check(c.call("PATCH", path+"/status", strings.ReplaceAll(status, "NOW", clock.Now().UTC().Format(time.RFC3339)), nil))
				}
			}
		}
	}
}

// projectAccount gives Pods a token of a service account.
func (c *controlPlane) projectAccount(name string) {
	var request struct{ Status struct{ Token string } }
	c.check(c.call("POST", inDefault+"serviceaccounts/"+name+"/token", `{"spec": {}}`, &request))
	ca, err := os.ReadFile(filepath.Join(c.dir, "certificates", "apiserver.crt"))
	c.check(err)
	c.setAccount(request.Status.Token, ca)
}

// status returns a patch for the Pod's status. The patch contains the placeholder NOW instead of
// the current time, so that two patches are equal if the status has not changed.
func (p *pod) status() string {
	ready, condition := p.ready.Load(), "False"
	if ready {
		condition = "True"
	}
	c := p.Spec.Containers[0]
	return fmt.Sprintf(`{"status": {"phase": "Running", "podIP": %q, "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": "NOW"}],
		"containerStatuses": [{"name": %q, "image": %q, "ready": %t, "restartCount": %d, "state": {"running": {}}}]}}`,
		p.address, condition, c.Name, c.Image, ready, p.restarts.Load())
}

func (p *pod) gone() bool {
	select {
	case <-p.gonec:
		return true
	default:
		return false
	}
}
