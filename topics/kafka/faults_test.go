package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// failingHooks fail every request with a code.
type failingHooks struct {
	faultHooks
	code int16
}

func (h failingHooks) KafkaError(v1alpha1.FaultRequest, []string) (int16, string) { return h.code, "" }

func TestInjectedErrorIsCountedLikeARealOne(t *testing.T) {
	for injected, want := range map[int16]wire.Code{
		3: wire.NoTopic, 7: wire.Timeout, 10: wire.TooLarge, 19: wire.NoQuorum, 29: wire.Denied, 56: wire.Internal, 89: wire.Internal,
	} {
		err := faults{failingHooks{code: injected}}.refusal(new(kmsg.ProduceRequest)).of("orders")
		sent, _ := new(Server).problem(err)
		if got := refusalCode(err); got != want || sent != injected {
			t.Errorf("error %d is sent as %d and counted as %s, want %s", injected, sent, got, want)
		}
	}
}
