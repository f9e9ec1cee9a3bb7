package patch

import (
	"encoding/json"
	"strings"
	"testing"
)

const object = `{"spec":{"bytes":9007199254740993,"nodes":[{"id":"n1","port":1},{"id":"n2","port":2}]}}`

// patched returns the patched object or the error.
func patched(patchType, text string) string {
	apply, err := Parse(patchType, "p", []byte(text))
	if err != nil {
		return err.Error()
	}
	got, err := apply([]byte(object))
	if err != nil {
		return err.Error()
	}
	return string(got)
}

func TestPatches(t *testing.T) {
	for _, test := range []struct{ patchType, text, want string }{
		{Strategic, `{}`, object},
		{Strategic, `spec: {nodes: [{id: n2, stopped: true}]}`, `"nodes":[{"id":"n1","port":1},{"id":"n2","port":2,"stopped":true}]`},
		{Strategic, `spec: {nodes: [{id: n3}, {id: n1, port: null}]}`, `"nodes":[{"id":"n1"},{"id":"n2","port":2},{"id":"n3"}]`},
		{Strategic, `spec: {nodes: [{id: n1, $patch: delete}, {id: n9, $patch: delete}]}`, `"nodes":[{"id":"n2","port":2}]`},
		{Strategic, `spec: {nodes: [{id: n3}, {$patch: replace}]}`, `"nodes":[{"id":"n3"}]`},
		{Strategic, `spec: {$patch: replace, shards: 1}`, `{"spec":{"shards":1}}`},
		{Strategic, `spec: {nodes: null, a: {b: null}}`, `{"spec":{"a":{},"bytes":9007199254740993}}`},
		{Strategic, `spec: {nodes: [{stopped: true}]}`, "spec.nodes[0]: has no id, by which the list is merged"},
		{Strategic, `spec: {$patch: [x]}`, "$patch must be replace or delete, not [x]"},
		{Strategic, `[{op: remove, path: /spec}]`, "p: is a list, not an object; for a list of operations, use --type json"},
		{Strategic, `spec.shards=3`, "p: is not an object such as"},
		{Merge, `spec: {nodes: [{id: n2}]}`, `{"spec":{"bytes":9007199254740993,"nodes":[{"id":"n2"}]}}`},
		{JSON, `[{op: replace, path: /spec/nodes/1/port, value: 5}]`, `{"id":"n2","port":5}`},
		{JSON, `[{op: test, path: /spec/nodes/1/port, value: 5}]`, "testing value /spec/nodes/1/port failed"},
		{JSON, `[{op: frob, path: /spec}]`, "p: invalid operation"},
		{JSON, `spec: {}`, "p: is not a list of operations"},
		{JSON, "[" + strings.Repeat("{op: remove, path: /a},", maxOperations+1) + "]", "p: has 1001 operations; the maximum is 1000"},
		{JSON, "[" + strings.Repeat("{op: copy, from: /spec, path: /spec/nodes/0},", 40) + "]", "exceeding the limit 1048576"},
		{"yaml", `{}`, `must be strategic, merge or json, not "yaml"`},
	} {
		if got := patched(test.patchType, test.text); !strings.Contains(got, test.want) {
			t.Errorf("%s %.80s: got %.200s, want %s", test.patchType, test.text, got, test.want)
		}
	}
}

func TestPatchCanBeAppliedAgain(t *testing.T) {
	for patchType, text := range map[string]string{
		Strategic: `spec: {nodes: [{id: n3}]}`,
		Merge:     `spec: {a: {b: null}}`,
		JSON:      `[{op: add, path: /a, value: [1]}, {op: add, path: /a/-, value: 2}]`,
	} {
		apply, err := Parse(patchType, "p", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		first, _ := apply([]byte(object))
		if second, err := apply([]byte(object)); err != nil || string(first) != string(second) {
			t.Errorf("%s: %s, then %s, %v", patchType, first, second, err)
		}
	}
}

func FuzzPatch(f *testing.F) {
	f.Add(`spec: {nodes: [{id: n1, $patch: delete}, 1]}`)
	f.Add(`[{op: move, from: /spec/nodes/0, path: /a}]`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, patchType := range []string{Strategic, Merge, JSON} {
			apply, err := Parse(patchType, "p", []byte(text))
			if err != nil {
				continue
			}
			if got, err := apply([]byte(object)); err == nil && !json.Valid(got) {
				t.Errorf("%s: not JSON: %s", patchType, got)
			}
		}
	})
}
