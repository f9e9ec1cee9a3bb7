package cli

import (
	"encoding/json"
	"regexp"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestUnknownLagIsShownAsUnknown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ status, described string }{
		"no majority":   {`{"lag":7,"lagUnknown":true}`, `Lag: +<unknown>, at least 7\n`},
		"an older node": {`{"partitions":[{"topic":"t","next":9}]}`, `t +0 +<none> +9 +<unknown>`},
		"past the end":  {`{"lagUnknown":true,"partitions":[{"topic":"t","committed":12,"next":9,"pastEnd":true}]}`, `Warnings:\n  t/0: the committed offset 12 is past the end \(9\)`},
	} {
		item := []byte(`{"status":` + c.status + `}`)
		var g v1alpha1.ConsumerGroup
		if err := json.Unmarshal(item, &g); err != nil {
			t.Fatal(err)
		}
		if lag := groupCells(&g, time.Time{})[2]; lag != unknownCell {
			t.Errorf("%s: LAG is %q", name, lag)
		}
		if text, err := describeGroup(item); err != nil || !regexp.MustCompile(c.described).MatchString(text) {
			t.Errorf("%s: describe prints\n%s%v", name, text, err)
		}
	}
}
