package store

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestDecodedObjectsShareNoMemory(t *testing.T) {
	text := []byte(`{"metadata": {"name": "demo", "labels": {"a": "b"}, "deletionTimestamp": "2026-01-02T03:04:05Z"},
		"spec": {"nodes": [{"id": "n1"}]}, "status": {"conditions": []}}`)
	var want v1alpha1.Cluster
	if err := json.Unmarshal(text, &want); err != nil {
		t.Fatal(err)
	}
	var cache decodeCache
	var got v1alpha1.Cluster
	for range 3 {
		if err := cache.decode(Key{}, text, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v, want %+v", got, err, want)
		}
		got.Namespace = "changed"
		got.Labels["a"] = "changed"
		got.Spec.Nodes[0].ID = "changed"
		*got.DeletionTimestamp = v1alpha1.Time{}
	}
}

func TestDecodeCacheIsBounded(t *testing.T) {
	var cache decodeCache
	for i := range 2 * maxDecoded {
		err := cache.decode(Key{}, fmt.Appendf(nil, `{"metadata": {"name": "n%d"}}`, i), new(v1alpha1.Node))
		if err != nil || len(cache.objects) > maxDecoded {
			t.Fatalf("%d objects in the cache, %v", len(cache.objects), err)
		}
	}
}
