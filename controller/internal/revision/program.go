package revision

import (
	"path/filepath"
	"slices"

	"github.com/wiber/wiber/controller/store"
)

// Programs are the programs that a controller can start nodes with.
type Programs struct {
	// Own is the path of the controller's own program.
	Own string
	// Others are the paths of the copies of earlier programs.
	Others []string
}

// Name returns the name of the program at a path, or "" if the path is empty.
func Name(path string) string {
	if path == "" {
		return ""
	}
	return filepath.Base(path)
}

func (p Programs) own() string { return Name(p.Own) }

func (p Programs) has(name string) bool { return p.path(name) != "" }

func (p Programs) path(name string) string {
	for _, path := range append([]string{p.Own}, p.Others...) {
		if Name(path) == name {
			return path
		}
	}
	return ""
}

// Wanted returns the path of the program that a rollout starts nodes with: the controller's own,
// unless an undo has returned to an earlier one.
func (p Programs) Wanted(h store.Revisions) string {
	if path := p.path(h.Pinned); path != "" {
		return path
	}
	return p.Own
}

// Next returns the path of the program for the next start of a node. A crash is no upgrade: the node
// returns with the program that it had, unless it also gets a new revision.
func (p Programs) Next(h store.Revisions, run *store.Run, outdated bool) string {
	if path := p.path(Name(run.Executable)); path != "" && run.Again && run.Failures > 0 && !outdated {
		return path
	}
	return p.Wanted(h)
}

// Seen returns the history with what a node has shown about the program of the current revision.
// version and maxLevel are zero if the node has not responded. Seen does not modify h.
func Seen(h store.Revisions, program, version string, maxLevel int) store.Revisions {
	r := Current(h)
	if r.Number == 0 || r.Program == program && (maxLevel == 0 || r.Version == version && r.MaxLevel == maxLevel) {
		return h
	}
	r.Program, r.Version, r.MaxLevel = program, version, maxLevel
	h.Items = append(slices.Clone(h.Items[:len(h.Items)-1]), r)
	return h
}

// Needed returns the names of the programs that a controller must keep for a
// cluster: those of its nodes, that of the current revision, and the one before it.
func Needed(h store.Revisions, runs []store.Run) []string {
	current := Current(h).Program
	names := []string{current}
	for _, r := range slices.Backward(h.Items) {
		if r.Program != current && r.Program != "" {
			names = append(names, r.Program)
			break
		}
	}
	for _, run := range runs {
		names = append(names, Name(run.Executable))
	}
	return names
}
