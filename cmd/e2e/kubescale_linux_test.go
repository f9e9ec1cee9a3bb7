//go:build long

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A cluster with a list of nodes moves to the template, and then follows the StatefulSet's replica
// count while clients publish. The test takes the place of the StatefulSet's controller.
func TestScalingOnKubernetes(t *testing.T) {
	k := newKubelet(t)
	k.setFiles("Secret/wiber", map[string][]byte{"key": []byte(strings.Repeat("01", 32))})
	objects := k.kustomize()
	replicas := k.serveScale(3)
	set, observer := objects["StatefulSet/wiber"], objects["Deployment/wiber-page"].pods()[0]
	set.Spec.Replicas = 5
	nodes := set.pods()
	setFile := func(text string) { k.setFiles("ConfigMap/wiber", map[string][]byte{"cluster.yaml": []byte(text)}) }
	file := readPage(t, "manifests/kubernetes/cluster.yaml")

	t.Log("a list of nodes, and a controller without a token")
	list := "  nodes:\n"
	for _, name := range podNodes {
		list += fmt.Sprintf("    - {id: %[1]s, host: %[1]s.wiber, port: 9101}\n", name)
	}
	setFile(file[:strings.Index(file, "  replicas:")] + list + file[strings.Index(file, "  access:"):])
	plain := *objects["Deployment/wiber-page"].Spec.Template
	plain.Metadata.Name, plain.Spec.Containers = "wiber-page-plain", slices.Clone(plain.Spec.Containers)
	args := slices.Clone(plain.Spec.Containers[0].Args)
	flag := slices.Index(args, "--statefulset")
	plain.Spec.Containers[0].Args = slices.Delete(args, flag, flag+2)
	page := k.start(plain)
	for _, node := range nodes[:3] {
		k.start(node)
	}
	k.awaitObserved(page, true)
	finish := k.startLoad()

	running := 3
	restartPage := func() {
		page.delete(page.grace())
		page = k.start(observer)
	}
	scale := func(count int) {
		t.Helper()
		replicas.Store(int64(count))
		for ; running < count; running++ {
			k.start(nodes[running])
		}
		for _, node := range nodes[count:running] {
			p := k.pod(node.Metadata.Name)
			p.terminate(p.grace())
		}
		for _, node := range nodes[count:running] {
			p := k.pod(node.Metadata.Name)
			if <-p.gonec; p.exitCode.Load() != 0 {
				t.Errorf("%s exited with code %d", p.Metadata.Name, p.exitCode.Load())
			}
		}
		running = count
		k.awaitNodes(page, count, true)
	}

	t.Log("the template, and five nodes")
	setFile(file)
	restartPage()
	scale(5)

	t.Log("a new controller and a changed file keep five nodes")
	restartPage()
	k.awaitNodes(page, 5, true)
	setFile(file + "  livenessTimeout: 40s\n")
	page.run("wait", "cluster/default", "--for=jsonpath={.spec.livenessTimeout}=40s")
	k.awaitNodes(page, 5, true)

	t.Log("three nodes, and five again with the old volumes")
	scale(3)
	scale(5)

	t.Log("wiberctl scale holds until the count changes")
	page.run("scale", "--replicas", "3", "--wait")
	k.awaitNodes(page, 3, true)
	scale(3)

	t.Log("one node, while the others still are the majority")
	scale(1)
	finish()
	if n := k.pod("wiber-0").restarts.Load(); n != 0 {
		t.Errorf("wiber-0 was restarted %d times", n)
	}
}
