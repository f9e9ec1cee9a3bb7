package e2e

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// podSpec is the part of a Pod's spec that the tests' fake kubelet (type kubelet) understands. Only
// the first container runs.
type podSpec struct {
	NodeName, Hostname, Subdomain string
	ServiceAccountName            string
	AutomountServiceAccountToken  bool
	TerminationGracePeriodSeconds int
	SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
	Containers                    []container
	Volumes                       []podVolume
}

type container struct {
	Name, Image string
	Args        []string
	Env         []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	StartupProbe, LivenessProbe, ReadinessProbe *podProbe
	Lifecycle                                   struct {
		PreStop struct{ Sleep struct{ Seconds int } }
	}
	VolumeMounts []struct{ Name, MountPath string }
}

type podProbe struct{ HTTPGet struct{ Path, Port string } }

// podVolume is a volume of a Pod. If only Name is set, the volume is an emptyDir.
type podVolume struct {
	Name      string
	ConfigMap struct{ Name string }
	Secret    struct {
		SecretName  string
		DefaultMode os.FileMode
	}
	PersistentVolumeClaim struct{ ClaimName string }
	Projected             *struct{} // the files of the service account
}

// accountFiles is the source of the files of a service account, and accountFolder their place in a
// Pod. Only one Pod has such files.
const (
	accountFiles  = "ServiceAccount"
	accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount"
)

// files returns the source of a volume's files, as "ConfigMap/NAME", "Secret/NAME" or accountFiles,
// and the mode of those files. For other kinds of volumes, source is empty.
func (v podVolume) files() (source string, mode os.FileMode) {
	switch {
	case v.ConfigMap.Name != "":
		return "ConfigMap/" + v.ConfigMap.Name, 0o644
	case v.Secret.SecretName != "":
		// In a Pod with an fsGroup, Kubernetes makes the files readable for owner and group (0440).
		return "Secret/" + v.Secret.SecretName, cmp.Or(v.Secret.DefaultMode, 0o644) | 0o440
	case v.Projected != nil:
		return accountFiles, 0o640
	}
	return "", 0
}

// pod is a Pod that the kubelet runs. Only the goroutine that runs supervise starts and stops the
// Pod's process.
type pod struct {
	kubeObject
	k             *kubelet
	address, root string
	sandbox       *namespaces // keeps the Pod's network namespace alive while the container restarts

	pid, restarts, exitCode atomic.Int64 // pid is the container's pid as seen from outside the Pod
	ready                   atomic.Bool

	deletec chan time.Duration // asks supervise to delete the Pod; the value is the grace period
	once    sync.Once          // ensures that only one value is sent to deletec
	gonec   chan struct{}
}

// start gives a Pod a new IP address and starts running it.
func (k *kubelet) start(object kubeObject) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := strconv.Itoa(len(k.pods) + 10)
	p := &pod{kubeObject: object, k: k, address: "10.0.0." + n, root: filepath.Join(k.dir, "pod"+n),
		deletec: make(chan time.Duration, 1), gonec: make(chan struct{})}
	var err error
	if p.sandbox, err = newNamespaces("true"); err != nil {
		k.t.Fatal(err)
	}
	k.net.bridge.configure(k.t, fmt.Sprintf("ip link add pod%[1]s type veth peer name eth0 netns %[2]s; ip link set pod%[1]s master br0 up", n, p.sandbox.pid()))
	p.sandbox.configure(k.t, "ip addr add "+p.address+"/24 dev eth0; ip link set eth0 up")
	k.pods = append(k.pods, p)
	for _, dir := range []string{"etc", "proc"} {
		k.check(os.MkdirAll(filepath.Join(p.root, dir), 0o755))
	}
	k.check(os.Link(filepath.Join(k.dir, "wiberctl"), filepath.Join(p.root, k.binary)))
	k.writeHostsLocked(p)
	for at := range p.mounts() {
		k.check(os.MkdirAll(filepath.Join(p.root, at), 0o755))
	}
	for source := range k.files {
		k.projectLocked(p, source)
	}
	go p.supervise()
	return p
}

// terminate asks supervise to send SIGTERM to the container after its preStop pause, and SIGKILL after
// the grace period. terminate does not wait for the container to exit.
func (p *pod) terminate(grace time.Duration) { p.once.Do(func() { p.deletec <- grace }) }

// delete terminates the Pod and returns when it is gone.
func (p *pod) delete(grace time.Duration) {
	p.terminate(grace)
	<-p.gonec
}

func (p *pod) grace() time.Duration {
	return time.Duration(cmp.Or(p.Spec.TerminationGracePeriodSeconds, 30)) * time.Second
}

// supervise runs the container until the Pod is deleted, and restarts the container whenever it
// exits. As in Kubernetes, the first restart happens at once. Later restarts wait for a second.
func (p *pod) supervise() {
	defer close(p.gonec)
	defer p.sandbox.end()
	for !p.runContainer() {
		wait(time.Duration(min(p.restarts.Add(1)-1, 1)) * time.Second)
		if len(p.deletec) > 0 {
			return
		}
	}
}

// runContainer starts the container and returns when it has exited. The result is true if the
// container must not be restarted, because the Pod was deleted or the start has failed.
func (p *pod) runContainer() (deleted bool) {
	cmd := p.command()
	log, err := os.OpenFile(p.root+".log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err == nil {
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
		err = p.sandbox.inside(cmd.Start)
	}
	if err != nil {
		p.k.t.Errorf("start %s: %v", p.Metadata.Name, err)
		return true
	}
	p.pid.Store(int64(cmd.Process.Pid))
	defer p.killWithTest(cmd.Process.Pid)()
	running, exited := context.WithCancel(context.Background())
	go func() {
		cmd.Wait()
		p.exitCode.Store(int64(cmd.ProcessState.ExitCode()))
		exited()
	}()
	defer p.ready.Store(false)
	probes := clock.NewTicker(250 * time.Millisecond)
	defer probes.Stop()
	for {
		select {
		case <-running.Done():
			return false
		case <-probes.C():
			p.ready.Store(p.probe(running))
			// As in Kubernetes, the Pod's DNS names are published only after its process has
			// started.
			p.k.publishNames(p, p.ready.Load())
		case grace := <-p.deletec:
			pause := time.Duration(p.Spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds) * time.Second
			defer clock.AfterFunc(pause, func() { cmd.Process.Signal(syscall.SIGTERM) }).Stop()
			defer clock.AfterFunc(grace, func() { cmd.Process.Kill() }).Stop()
			<-running.Done()
			return true
		}
	}
}

// killWithTest starts a watchdog that kills the process pid if the test's own process dies before
// cancel is called. SysProcAttr.Pdeathsig cannot be used for this, because Linux clears that
// setting when the container's process changes its user.
func (p *pod) killWithTest(pid int) (cancel func()) {
	watchdog := exec.Command("sh", "-c", fmt.Sprintf("read line; kill -9 %d", pid))
	_, err := watchdog.StdinPipe() // "read" returns when the test's end of the pipe is closed
	if err := cmp.Or(err, watchdog.Start()); err != nil {
		p.k.t.Errorf("start the watchdog of %s: %v", p.Metadata.Name, err)
		return func() {}
	}
	return func() {
		watchdog.Process.Kill()
		watchdog.Wait()
	}
}

// command returns the command that starts the container's process. That process has pid 1 inside
// the Pod, and can write only to the container's volumes.
func (p *pod) command() *exec.Cmd {
	script := fmt.Sprintf("mount --bind -o ro '%[1]s' '%[1]s'; mount -t proc proc '%[1]s/proc'\n", p.root)
	for at, v := range p.mounts() {
		if source, _ := v.files(); source != "" {
			continue
		}
		// The folder gets mode 777, because in real clusters every user can write to an emptyDir.
		// The same is true for persistent volumes in minikube, k3s and kind.
		folder := filepath.Join(p.k.dir, cmp.Or(v.PersistentVolumeClaim.ClaimName, p.address+"-"+v.Name))
		script += fmt.Sprintf("mkdir -p -m 777 '%[1]s'; mount --bind '%[1]s' '%s'\n", folder, filepath.Join(p.root, at))
	}
	user := p.Spec.SecurityContext
	script += fmt.Sprintf(`exec setpriv --no-new-privs unshare --root '%s' --setuid %d --setgid %d "$@"`, p.root, user.RunAsUser, user.RunAsGroup)
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, p.k.entrypoint...)...)
	cmd.Env = p.environment()
	for _, arg := range p.Spec.Containers[0].Args {
		for _, variable := range cmd.Env {
			name, value, _ := strings.Cut(variable, "=")
			arg = strings.ReplaceAll(arg, "$("+name+")", value)
		}
		cmd.Args = append(cmd.Args, arg)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	return cmd
}

func (p *pod) environment() []string {
	env := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/", "KUBERNETES_SERVICE_HOST=" + bridgeAddress, "KUBERNETES_SERVICE_PORT=" + apiPort}
	for _, e := range p.Spec.Containers[0].Env {
		if e.ValueFrom.FieldRef.FieldPath == "metadata.name" {
			e.Value = p.Metadata.Name
		}
		env = append(env, e.Name+"="+e.Value)
	}
	return env
}

// mounts returns the container's volumes, keyed by the paths at which they are mounted.
func (p *pod) mounts() map[string]podVolume {
	mounts := map[string]podVolume{}
	for _, m := range p.Spec.Containers[0].VolumeMounts {
		mounts[m.MountPath] = p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v podVolume) bool { return v.Name == m.Name })]
	}
	return mounts
}

// probe reports whether all probes of the container succeed. Unlike a real kubelet, this fake one
// does not restart a container whose probes fail.
func (p *pod) probe(ctx context.Context) bool {
	c := p.Spec.Containers[0]
	ports := map[string]int{}
	for _, port := range c.Ports {
		ports[port.Name] = port.ContainerPort
	}
	for _, probe := range []*podProbe{c.ReadinessProbe, c.StartupProbe, c.LivenessProbe} {
		if probe == nil {
			continue
		}
		r, _ := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("http://%s:%d%s", p.address, ports[probe.HTTPGet.Port], probe.HTTPGet.Path), nil)
		resp, err := p.k.http.Do(r)
		if err != nil {
			return false
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return false
		}
	}
	return true
}

// exec returns a command that runs in the container, like "kubectl exec".
func (p *pod) exec(ctx context.Context, command ...string) *exec.Cmd {
	user := p.Spec.SecurityContext
	enter := fmt.Sprintf("--target %d --mount --pid --net --root --wd --setuid %d --setgid %d", p.pid.Load(), user.RunAsUser, user.RunAsGroup)
	cmd := exec.CommandContext(ctx, "nsenter", append(strings.Fields(enter), command...)...)
	cmd.Env = p.environment()
	return cmd
}

// forward connects to a port of the Pod in the same way as "kubectl port-forward": the connection
// is made by root, from inside the Pod, to the loopback address.
func (p *pod) forward(port string) (conn net.Conn, err error) {
	err = p.sandbox.inside(func() error {
		conn, err = net.Dial("tcp", "127.0.0.1:"+port)
		return err
	})
	return conn, err
}

func (p *pod) log() string {
	log, _ := os.ReadFile(p.root + ".log")
	return string(log)
}
