package supervise

import (
	"fmt"
	"log/slog"
	"reflect"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// step is one call of Step. It collects the effects.
type step struct {
	*Cluster
	now Time
	// actions is the plan of this step.
	actions []plan.Action
	// prepared is the input of this step, if it allows a start.
	prepared *Prepared
	effects  []Effect
	// replies come last, so that a client that gets one finds the status up to date.
	replies []Effect
}

func (s *step) emit(e Effect) { s.effects = append(s.effects, e) }

// saves returns the effects that store the records and holds that have changed.
func (s *step) saves() (saves []Effect) {
	for _, n := range s.all() {
		if n.Hold != n.savedHold {
			n.savedHold = n.Hold
			saves = append(saves, SaveHold{n.Spec.ID, n.Hold})
		}
		if !reflect.DeepEqual(&n.Record, &n.saved) {
			n.saved = n.Record
			saves = append(saves, SaveRecord{n.Record})
		}
	}
	return saves
}

// normal records an event that requires no action. It is about the cluster if n is nil.
func (s *step) normal(n *Node, reason, format string, args ...any) {
	s.emit(Record{s.event(n.id(), v1alpha1.EventNormal, reason, fmt.Sprintf(format, args...))})
}

// warning records an event that may require an action. It is about the cluster if n is nil.
func (s *step) warning(n *Node, reason, format string, args ...any) {
	s.emit(Record{s.event(n.id(), v1alpha1.EventWarning, reason, fmt.Sprintf(format, args...))})
}

// event returns an event about a node, or about the cluster if node is empty.
func (s *step) event(node string, kind v1alpha1.EventType, reason, message string) v1alpha1.Event {
	e := v1alpha1.Event{EventType: kind, Reason: reason, Message: message, Source: v1alpha1.EventSource{Component: v1alpha1.SourceController}}
	e.Namespace = s.Object.Name
	e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindNode, Namespace: s.Object.Name, Name: node}
	if node == "" {
		e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindCluster, Name: s.Object.Name}
	}
	return e
}

// log writes a message about a node to the controller's log.
func (s *step) log(level slog.Level, n *Node, message string, attrs ...any) {
	s.emit(Log{level, message, append([]any{"cluster", s.Object.Name, "node", n.Spec.ID}, attrs...)})
}
