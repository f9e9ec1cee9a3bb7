package fielddoc

import (
	"fmt"
	"testing"
)

func TestEveryFieldHasAText(t *testing.T) {
	kinds, err := Kinds()
	if err != nil {
		t.Fatal(err)
	}
	var check func([]*Field)
	check = func(fields []*Field) {
		for _, f := range fields {
			if f.Text == "" {
				t.Errorf("%s has no doc comment, which wiberctl explain needs", f.Path)
			}
			check(f.Fields)
		}
	}
	check(kinds)
}

func TestDescriptions(t *testing.T) {
	kinds, err := Kinds()
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"cluster.spec.restartPolicy":     "string Always [Always OnFailure Never] restartPolicy determines after which exits a node is restarted.",
		"cluster.spec.nodes.peerport":    "integer  [] peerPort is the port for other nodes. Default: port+100.",
		"node.status.commit":             "integer  [] term and commit are the raft term and commit index of the catalogue group.",
		"node.status.role":               `string  [leader follower] role is "leader" if the node leads any shard.`,
		"node.status.replacement.reason": "string  [] why the old data is no longer used",
		"node.spec.stopped":              "boolean  [] stopped keeps the node's process stopped.",
	} {
		found := Find(kinds, path)
		if len(found) != 1 {
			t.Fatalf("%s: found %d fields", path, len(found))
		}
		if f := found[0]; fmt.Sprint(f.Type, " ", f.Default, " ", f.Values, " ", f.Text) != want {
			t.Errorf("%s: got %+v, want %s", path, f, want)
		}
	}
}
