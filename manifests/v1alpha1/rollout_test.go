package v1alpha1

import (
	"maps"
	"testing"
)

func threeNodes() *Cluster {
	c := NewCluster()
	c.Spec.Replicas = 3
	c.Default()
	return c
}

func TestRevisionHash(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		change  func(*Cluster)
		differs bool
	}{
		{"a setting", func(c *Cluster) { c.Spec.DedupIDs++ }, true},
		{"a restart token", func(c *Cluster) { c.SetAnnotation(AnnotationRestartedAt, "now") }, true},
		{"a pause", func(c *Cluster) { c.SetAnnotation(AnnotationPaused, "true") }, false},
		{"a setting of the controller", func(c *Cluster) { c.Spec.RestartPolicy = RestartNever }, false},
		{"permissions", func(c *Cluster) { c.Spec.Access = []AccessRule{{}} }, false},
		{"scaling", func(c *Cluster) { c.Spec.Nodes, c.Spec.ReplicationFactor = c.Spec.Nodes[:1], 1 }, false},
	} {
		cl := threeNodes()
		c.change(cl)
		if got := cl.RevisionHash() != threeNodes().RevisionHash(); got != c.differs {
			t.Errorf("%s changes the hash: %v, want %v", c.name, got, c.differs)
		}
	}
}

func TestKeepRolloutAnnotations(t *testing.T) {
	t.Parallel()
	old := threeNodes()
	old.Annotations = map[string]string{AnnotationRestartedAt: "new", AnnotationRolledBack: "true", "team": "a"}
	cl := threeNodes()
	cl.Annotations = map[string]string{AnnotationRestartedAt: "exported", AnnotationPaused: "true", "owner": "b"}
	want := map[string]string{AnnotationRestartedAt: "new", AnnotationRolledBack: "true", "owner": "b"}
	if cl.KeepRolloutAnnotations(old); !maps.Equal(cl.Annotations, want) {
		t.Errorf("with the same settings: %v, want %v", cl.Annotations, want)
	}
	cl.Spec.DedupIDs++
	delete(want, AnnotationRolledBack)
	if cl.KeepRolloutAnnotations(old); !maps.Equal(cl.Annotations, want) {
		t.Errorf("with other settings: %v, want %v", cl.Annotations, want)
	}
}
