package member

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestKafkaClientsLearnTheSuccessorOfTheirOnlyNode(t *testing.T) {
	parallel(t)
	s := newScaling(t, 2)
	alone := s.all.Clone()
	alone.Spec.Nodes = alone.Spec.Nodes[:1]
	n1 := alone.Spec.Nodes[0]
	s.nodes["n1"] = startNodeWith(t, alone, "n1", func(o *Options) { o.referFor = time.Hour })
	s.publish("n1", "t", "first")
	client, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", n1.KafkaPort))
	must(t, err)
	defer client.Close()

	s.start("n2", "n1", "n2")
	s.apply("n1", "n2")
	s.awaitStates("n2", "removed member")
	s.await("n1", "/v1/status", `"node":"n2","up":false`)
	got := askKafka[*kmsg.MetadataResponse](t, n1, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}})
	if !slices.ContainsFunc(got.Brokers, func(b kmsg.MetadataResponseBroker) bool { return int(b.Port) == s.all.Spec.Nodes[1].KafkaPort }) {
		t.Errorf("the removed node names the brokers %+v", got.Brokers)
	}
	client.Close()
	s.awaitExit("n1")
}

func TestIdleKafkaClientDoesNotKeepARemovedNode(t *testing.T) {
	parallel(t)
	s := newScaling(t, 2)
	s.start("n1", "n1")
	s.await("n1", "/readyz", `"ready"`)
	client, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", s.all.Spec.Nodes[0].KafkaPort))
	must(t, err)
	defer client.Close()
	s.start("n2", "n1", "n2")
	s.apply("n1", "n2")
	s.awaitExit("n1")
}

func TestNodeThatWaitsToBeAddedRefusesClients(t *testing.T) {
	parallel(t)
	s := newScaling(t, 2)
	s.start("n1", "n1")
	s.await("n1", "/readyz", `"ready"`)
	s.start("n2", "n1", "n2")
	s.await("n2", "/readyz", "waiting to be added")
	n2 := s.all.Spec.Nodes[1]
	for _, port := range []int{n2.Port, n2.KafkaPort} {
		eventually(t, 20*time.Second, func() bool {
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			if err == nil {
				conn.Close()
			}
			return err != nil
		})
	}
	s.apply("n1", "n1", "n2")
	s.await("n2", "/readyz", `"ready"`)
	askKafka[*kmsg.MetadataResponse](t, n2, &kmsg.MetadataRequest{Version: 1})
}

// The probes of the lost folder have a higher start number than those of the empty one.
func TestEmptyFolderJoinsAfterTheLostOneHasReturned(t *testing.T) {
	parallel(t)
	s := newScaling(t, 2)
	start := func(id string) { s.nodes[id] = startNode(t, s.all, id) }
	start("n1")
	start("n2")
	s.publish("n1", "t", "first")
	s.stop("n2")
	s.awaitRecovery("n1", "lost=n2&accept-data-loss=true", `"started":true`)
	s.awaitStates("n1", "member joining")
	if err := startNode(t, s.all, "n2").ends(t); exitCode(err) != 78 {
		t.Fatalf("the lost node has ended with %v", err)
	}
	s.await("n1", "/v1/status", `"node":"n2","state":"silent"`)
	must(t, os.RemoveAll(filepath.Join(s.all.Spec.DataRoot, "n2")))
	start("n2")
	s.awaitStates("n2", "member member")
}
