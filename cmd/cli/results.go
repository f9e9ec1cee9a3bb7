package cli

import (
	"encoding/json"
	"fmt"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// writeOutputs are the -o formats for commands that change objects.
const writeOutputs = "json yaml name jsonpath"

// results prints what a command has done to objects: a line for each, or with -o the objects.
type results struct {
	app     *app
	objects []found
}

// add reports a result such as "created". encoded is the object afterwards.
func (r *results) add(o v1alpha1.Object, encoded json.RawMessage, result string) {
	switch r.app.output {
	case "":
		fmt.Fprintf(r.app.stdout, "%s %s\n", nameOf(o), result)
	case "name":
		fmt.Fprintf(r.app.stdout, "%s/%s\n", resource(o.Type().Kind).singular(), o.Meta().Name)
	default:
		r.objects = append(r.objects, found{resource: resource(o.Type().Kind), items: []json.RawMessage{encoded}, one: true})
	}
}

// flush prints the objects for -o, several of them as one list.
func (r *results) flush() error {
	if len(r.objects) == 0 {
		return nil
	}
	return r.app.printFound(r.objects)
}
