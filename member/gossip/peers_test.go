package gossip

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPeersComeAndGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		defer w.endAll()
		old := []string{"n1", "n2"}
		tell := func() {
			for _, name := range old {
				w.nodes[name].g.SetPeers(w.others(name))
			}
		}
		w.start("n1", 1)
		w.start("n2", 1)
		for range 2 {
			w.set(func() { w.peers["n3"] = "127.0.0.1:9203" })
			w.start("n3", 1)
			time.Sleep(3 * time.Second) // the others learn of it later
			tell()
			w.within(3*time.Second, "n3", Alive, old...)
			w.within(3*time.Second, "n1", Alive, "n3")

			w.set(func() { delete(w.peers, "n3") })
			tell()
			time.Sleep(3 * time.Second) // it is still sending
			w.end("n3", ErrLeave)
			for range 30 {
				time.Sleep(time.Second)
				if all := w.nodes["n1"].g.Members(); len(all) != 2 || all[1].State != Alive {
					t.Fatalf("after the removal of n3, n1 lists %+v", all)
				}
			}
		}
		if w.log.has("outside this cluster") {
			t.Errorf("n3 was taken for a stranger:\n%s", w.log.text.String())
		}
	})
}
