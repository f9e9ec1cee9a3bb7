package v1alpha1

import (
	"encoding/json"
	"testing"
)

func TestByteSize(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]ByteSize{"1048576": MiB, "7B": 7, "3KiB": 3 * KiB, "1GiB": GiB, "2TiB": 2 * TiB} {
		if got, err := ParseByteSize(text); err != nil || got != want {
			t.Errorf("%s: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-1", "TiB", "1,5GiB", "9000000TiB"} {
		if got, err := ParseByteSize(text); err == nil {
			t.Errorf("%q is read as %d", text, got)
		}
	}
	var sizes [3]ByteSize
	if err := json.Unmarshal([]byte(`[1024, "1MiB", null]`), &sizes); err != nil || sizes != [3]ByteSize{KiB, MiB, 0} {
		t.Errorf("from JSON: %v, %v", sizes, err)
	}
}

func TestValidTopicName(t *testing.T) {
	t.Parallel()
	if !ValidTopicName("orders.eu-1") || ValidTopicName("") || ValidTopicName("orders/1") {
		t.Error("only orders.eu-1 is valid")
	}
}
