package topics

import (
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

const (
	// maxWithheld is the number of names that the catalogue withholds. It forgets the oldest first.
	maxWithheld = 1024
	// maxReasonBytes limits Withhold.Reason.
	maxReasonBytes = 255
)

// Withhold is the body of a Withhold command. It records that a client has asked for a topic with
// settings that Wiber does not support. Many applications continue after that error, and would get
// the topic with the default settings by using it. So nodes do not create it automatically. The
// record ends when the topic is created.
type Withhold struct{ Name, Reason string }

// NewWithhold returns the request that withholds a name. It has no effect if the topic exists.
func NewWithhold(w Withhold) Request {
	w.Reason = w.Reason[:min(len(w.Reason), maxReasonBytes)]
	return Request{Kind: KindWithhold, Body: encode(&w)}
}

func (w *Withhold) fields(x *coder) {
	x.str(&w.Name, wire.MaxTopicBytes)
	x.str(&w.Reason, maxReasonBytes)
}

// withheldNames is the catalogue's list of withheld names, oldest first.
type withheldNames struct {
	list    []Withhold
	unsaved bool // list has changed since the last checkpoint
}

func (c *Catalogue) withhold(_ *Entry, cmd *Command, r *Result) {
	var w Withhold
	if !cmd.read(&w, r) || c.byName[w.Name] != nil {
		return
	}
	c.withheld.remove(w.Name)
	list := c.withheld.list
	c.withheld = withheldNames{append(list[max(0, len(list)+1-maxWithheld):], w), true}
	r.Effect = Configured
}

// Withheld returns why a topic must not be created automatically, or false if it may.
func (c *Catalogue) Withheld(name string) (reason string, ok bool) {
	if i := c.withheld.index(name); i >= 0 {
		return c.withheld.list[i].Reason, true
	}
	return "", false
}

func (n *withheldNames) index(name string) int {
	return slices.IndexFunc(n.list, func(w Withhold) bool { return w.Name == name })
}

func (n *withheldNames) remove(name string) {
	if i := n.index(name); i >= 0 {
		n.list, n.unsaved = slices.Delete(n.list, i, i+1), true
	}
}

func (n *withheldNames) checkpoint(c *Checkpoint) {
	switch {
	case len(n.list) > 0 && (n.unsaved || c.Full):
		c.add(stateWithheld, n)
	case n.unsaved && !c.Full:
		c.delete(stateWithheld, n)
	}
	n.unsaved = false
}

func (n *withheldNames) key(*coder) {}

func (n *withheldNames) value(x *coder) { repeated(x, &n.list, maxWithheld, (*Withhold).fields) }
