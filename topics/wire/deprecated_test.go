package wire

import "testing"

func TestDeprecatedNames(t *testing.T) {
	t.Parallel()
	if topic, err := ParseTopic("orders/3"); err != nil || topic != (Topic{Name: "orders", Partition: 3}) {
		t.Errorf("ParseTopic: %v, %v", topic, err)
	}
	for _, want := range []ReadLevel{ReadSession, ReadLinearizable, ReadLocal} {
		if got, err := ParseReadLevel(want.String()); err != nil || got != want {
			t.Errorf("ParseReadLevel(%s): %v, %v", want, got, err)
		}
	}
	if !(Topic{Name: "orders.*"}).Wild() || (Topic{Name: "orders"}).Wild() {
		t.Error("only orders.* is a pattern")
	}
	if !Busy.Later() || Syntax.Later() {
		t.Error("Later must be true for BUSY and false for SYNTAX")
	}
	if got := SlowError("s1", "17", 5).Error(); got != "BUSY sub=s1 next=17 behind=5" {
		t.Errorf("SlowError: %s", got)
	}
}
