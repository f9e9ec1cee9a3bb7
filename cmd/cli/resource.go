package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// resource is a kind of object that the controller serves: Cluster, Node, Topic, Group, Fault or Event.
type resource string

// plural returns the resource's name as it appears in paths and messages, such as "nodes".
func (r resource) plural() string { return v1alpha1.Resource(string(r)) }

// singular returns the resource's name as it appears in arguments and output, such as "node" in
// node/n2.
func (r resource) singular() string { return strings.ToLower(string(r)) }

// path returns the path of an object.
func (r resource) path(name string) string { return apiclient.ObjectPath(string(r), name) }

// resourceOf returns the resource that name refers to. It accepts several spellings, such as node,
// nodes, Node and node.wiber.dev.
func resourceOf(name string) (resource, error) {
	word := strings.TrimSuffix(strings.ToLower(name), "."+v1alpha1.Group)
	kind, ok := v1alpha1.KindOf(word)
	if word == "event" || word == "events" {
		kind, ok = v1alpha1.KindEvent, true // KindOf does not know events
	}
	if word == "group" || word == "groups" {
		kind, ok = v1alpha1.KindGroup, true
	}
	if !ok {
		return "", fmt.Errorf("unknown resource type %q: use one of %s (an object is KIND/NAME, as in node/n1)", name, strings.Join(resourceNames, ", "))
	}
	return resource(kind), nil
}

// reference identifies an object by kind and name. It has no spec.
type reference struct {
	v1alpha1.TypeMeta
	v1alpha1.ObjectMeta
}

func refer(r resource, name string) v1alpha1.Object {
	return &reference{v1alpha1.TypeMeta{Kind: string(r)}, v1alpha1.ObjectMeta{Name: name}}
}

// resourceNames lists the resources for error messages.
var resourceNames = []string{"clusters", "nodes", "topics", "groups", "faults", "events"}

// target selects objects of one resource: all of them, or the named ones.
type target struct {
	resource resource
	names    []string        // empty means all objects of the resource
	selector labels.Selector // limits "all objects" to those that match; may be nil
}

// parseTargets parses arguments of the form KIND[,KIND…] [NAME…] or KIND/NAME….
func parseTargets(args []string) ([]target, error) {
	if len(args) == 0 {
		return nil, errors.New("specify objects: KIND, KIND NAME or KIND/NAME, as in topic/orders")
	}
	var targets []target
	if !strings.Contains(args[0], "/") {
		kinds := strings.Split(args[0], ",")
		if strings.EqualFold(args[0], "all") {
			kinds = []string{v1alpha1.KindCluster, v1alpha1.KindNode, v1alpha1.KindTopic}
		}
		r, _ := resourceOf(args[0])
		for _, name := range args[1:] {
			if strings.Contains(name, "/") && r != v1alpha1.KindGroup {
				return nil, fmt.Errorf("use KIND NAME or KIND/NAME, not both: %q after %q", name, args[0])
			}
		}
		for _, kind := range kinds {
			t, err := newTarget(kind, args[1:]...)
			if err != nil {
				return nil, err
			}
			targets = append(targets, t)
		}
		return targets, nil
	}
	for _, arg := range args {
		kind, name, ok := strings.Cut(arg, "/")
		if !ok || name == "" || strings.Contains(name, "/") {
			return nil, fmt.Errorf("%q is not of the form KIND/NAME", arg)
		}
		t, err := newTarget(kind, name)
		if err != nil {
			return nil, err
		}
		targets = appendTarget(targets, t)
	}
	return targets, nil
}

// appendTarget adds named objects to targets. Neighbours of one kind share a target, and so a table.
func appendTarget(targets []target, t target) []target {
	if n := len(targets); n > 0 && targets[n-1].resource == t.resource {
		targets[n-1].names = append(targets[n-1].names, t.names...)
		return targets
	}
	return append(targets, t)
}

func newTarget(kind string, names ...string) (target, error) {
	r, err := resourceOf(kind)
	names = slices.Clone(names)
	for i, name := range names {
		if r == v1alpha1.KindGroup {
			names[i] = v1alpha1.GroupName(name)
		}
		if err == nil {
			err = v1alpha1.CheckName(string(r), name)
		}
	}
	return target{resource: r, names: names}, err
}

// parseNode returns the name of the single node that a command's arguments refer to. It accepts the
// forms "n2", "node/n2", "node n2" and "nodes n2".
func parseNode(args []string) (string, error) {
	switch len(args) {
	case 0:
		return "", errors.New("specify a node: NODE, node/NODE or node NODE")
	case 1:
		kind, name, ok := strings.Cut(args[0], "/")
		if !ok {
			kind, name = v1alpha1.KindNode, args[0]
		}
		return parseNode([]string{kind, name})
	case 2:
		r, err := resourceOf(args[0])
		if err != nil {
			return "", &severalNodesError{args}
		}
		if r != v1alpha1.KindNode {
			return "", fmt.Errorf("this command needs a node, not a %s", r.singular())
		}
		if err := v1alpha1.CheckName(string(r), args[1]); err != nil {
			return "", err
		}
		return args[1], nil
	}
	return "", &severalNodesError{args}
}

// severalNodesError means that the arguments name more than one node.
type severalNodesError struct{ args []string }

func (e *severalNodesError) Error() string {
	return fmt.Sprintf("one node at a time: NODE, node/NODE or node NODE, not %q", strings.Join(e.args, " "))
}
