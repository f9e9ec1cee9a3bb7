package wibertest_test

import (
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/wibertest"
	"github.com/wiber/wiber/topics/client"
)

var t *testing.T // the parameter of the test function

// A message is stored once, although its acknowledgement is lost and the client sends it again.
func Example() {
	c := wibertest.Start(t, wibertest.Options{Nodes: 3, Topics: map[string]int{"orders": 1}})
	c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultDropResponse, Topic: "orders", Count: 1})

	producer, err := client.New(client.Options{Nodes: c.Addresses()})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	receipt, err := producer.Publish(t.Context(), client.Message{Topic: "orders", ID: []byte("order-1"), Value: []byte("two coffees")})
	if err != nil || !receipt.Duplicate || receipt.Offset != 0 {
		t.Fatal(receipt, err)
	}
}

// Example has no output, so go test would only compile it.
func TestExample(test *testing.T) {
	t = test
	Example()
}
