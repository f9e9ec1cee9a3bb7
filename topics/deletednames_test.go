package topics

import (
	"strconv"
	"testing"

	"github.com/wiber/wiber/topics/batch"
)

func TestCatalogueRemembersDeletedNames(t *testing.T) {
	for _, level := range []Level{KafkaLevel - 1, KafkaLevel} {
		g := newGroup(t)
		g.cat.level = level
		g.topic("a", nil)
		g.catalogue(NewDelete(Delete{Name: "a"}))
		g.topic("a", nil)
		g.topic("b", nil)
		g.reload(t, files{}, true)
		a, _ := g.cat.Lookup("a")
		b, _ := g.cat.Lookup("b")
		if a.Recreated != (level == KafkaLevel) || b.Recreated {
			t.Errorf("level %d: Recreated is %v for a, and %v for b", level, a.Recreated, b.Recreated)
		}
	}
}

func TestOnlyTheLatestDeletedNamesAreKept(t *testing.T) {
	var d deletedNames
	for i := range maxDeletedNames {
		d.add(strconv.Itoa(i))
	}
	d.add("0")
	d.add("new")
	if !d.has("0") || d.has("1") || !d.has("2") || !d.has("new") || len(d.hashes) != maxDeletedNames || len(d.known) != maxDeletedNames {
		t.Errorf("0, 1, 2 and new are kept: %v %v %v %v, of %d", d.has("0"), d.has("1"), d.has("2"), d.has("new"), len(d.hashes))
	}
}

func TestProducerContinuesInARecreatedTopic(t *testing.T) {
	for _, x := range []struct {
		level              Level
		recreated, follows bool
		want               string
	}{
		{KafkaLevel, true, false, "at 0"}, {KafkaLevel, true, true, "expected 0"}, {KafkaLevel, false, false, "expected 0"},
		{KafkaLevel - 1, true, false, verdict(Result{Code: Malformed})},
	} {
		g := newGroup(t)
		g.leader.o.Level = func() Level { return x.level }
		p := g.idempotent(stream(g.topic("a", nil), 0), batch.Producer{ID: 1, Sequence: 7}, 1)
		p.Recreated, p.Follows = x.recreated, x.follows
		if got := verdict(g.publish(p)); got != x.want {
			t.Errorf("%+v: %s", x, got)
		}
	}
}
