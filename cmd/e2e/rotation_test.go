package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
)

// This test follows the steps of "Changing the key" in docs/security.md. In each step, the nodes
// are restarted one at a time. A restarted node must still be able to exchange messages, gossip and
// clock probes with the nodes that use the keys of the previous step.
func TestKeyChangesWhileTheClusterRuns(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.start()
	path := filepath.Join(c.dir, ".data", "controller", "key")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	oldKey, newKey := string(text), strings.Repeat("5a", 32)+"\n"
	oldPassword := strings.TrimSpace(c.run("password", "admin"))
	for step, keys := range []string{oldKey + newKey, newKey + oldKey, newKey} {
		if err := os.WriteFile(path, []byte(keys), 0o600); err != nil {
			t.Fatal(err)
		}
		c.killController()
		c.start()
		for _, node := range c.names {
			c.run("restart", node)
			if _, err := c.client(client.Options{}, node).Publish(limited(t), client.Message{Topic: "orders", Value: []byte(node)}); err != nil {
				t.Fatalf("step %d, %s: %v", step+1, node, err)
			}
			eventually(t, 30*time.Second, node+" hears the others", func() error { return c.hearsOthers(node) })
		}
		for _, url := range []string{c.nodeURL("n1", "/v1/status"), c.url("/topics")} {
			if accepted := acceptsPassword(t, url, oldPassword); accepted != strings.Contains(keys, oldKey) {
				t.Errorf("step %d: %s accepts the old password: %v", step+1, url, accepted)
			}
		}
		if n := strings.Count(c.run("certificate"), "BEGIN CERTIFICATE"); n != strings.Count(keys, "\n") {
			t.Errorf("step %d: %d certificates", step+1, n)
		}
	}
}

// hearsOthers returns nil if a node's clock is synchronised and gossip reports all nodes as alive.
func (c *cluster) hearsOthers(node string) error {
	status, err := c.nodeStatus(node)
	if err != nil {
		return err
	}
	if status.Clock.State != "synchronised" || len(status.Gossip) == 0 || slices.ContainsFunc(status.Gossip, func(g nodestatus.Gossip) bool { return g.State != "alive" }) {
		return fmt.Errorf("clock: %s; gossip: %+v", status.Clock.State, status.Gossip)
	}
	return nil
}

func acceptsPassword(t *testing.T, url, password string) bool {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("admin", password)
	// This header makes the request look as if it came through a proxy. Without it, the server
	// would treat the test as a local client, which needs no password.
	req.Header.Set("X-Forwarded-For", "192.0.2.1")
	resp, err := httpClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode != http.StatusUnauthorized
}
