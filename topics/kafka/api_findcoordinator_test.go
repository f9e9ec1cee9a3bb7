package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.FindCoordinator] = example{versions: "0-6", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.FindCoordinatorRequest{CoordinatorKey: "g", CoordinatorKeys: []string{"g", "idle"}}
	}}
}

func TestFindCoordinatorAnswersEachKey(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for kind, want := range map[int8]string{0: "1 0", 1: "-1 53", 2: "-1 42", 7: "-1 42"} {
			old := ask[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: kind, CoordinatorKey: "g"})
			got := fmt.Sprint(old.NodeID, old.ErrorCode)
			for _, x := range ask[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKeys: []string{"g", "", "g"}}).Coordinators {
				got += fmt.Sprintf(" %s=%d %d", x.Key, x.NodeID, x.ErrorCode)
			}
			r.equal(fmt.Sprint("type ", kind), got, fmt.Sprintf("%s g=%[1]s =%[1]s g=%[1]s", want))
		}
	})
}
