package manifests

import (
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestMinusOneTurnsALimitOff(t *testing.T) {
	off := v1alpha1.Retention{Age: v1alpha1.Forever, Bytes: v1alpha1.NoLimit, Messages: v1alpha1.NoLimit}
	for _, body := range []string{`{"age":-1,"bytes":-1,"messages":-1}`, `{"age":"-1","bytes":"-1","messages":-1}`, `{"age":"2562047h","bytes":-1,"messages":-1}`} {
		if spec, err := DecodeTopicSpec([]byte(`{"retention":` + body + `}`)); err != nil || spec.Retention != off {
			t.Errorf("%s: %+v, %v", body, spec.Retention, err)
		}
	}
	for _, body := range []string{`{"age":"-1s"}`, `{"age":"2562046h"}`, `{"bytes":-2}`, `{"messages":0}`} {
		if _, err := DecodeTopicSpec([]byte(`{"retention":` + body + `}`)); err == nil || !strings.Contains(err.Error(), "retention.") {
			t.Errorf("%s: %v", body, err)
		}
	}
	// A cluster stores no -1, which nodes and controllers of 0ee8579d would refuse.
	documents, err := DecodeBytes("c.yaml", []byte("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: c}\nspec: {replicas: 1, retention: {age: -1, bytes: -1, messages: 5}}"))
	if err != nil || documents[0].Object.(*v1alpha1.Cluster).Spec.Retention != (v1alpha1.Retention{Messages: 5}) {
		t.Errorf("%+v, %v", documents, err)
	}
}
