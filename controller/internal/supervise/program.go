package supervise

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/internal/revision"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func (c *Cluster) programs() revision.Programs {
	return revision.Programs{Own: c.o.Executable, Others: c.o.Earlier}
}

// noteProgram records the program of the current revision, so that an undo can return to it. While
// nodes are upgraded one by one, that is the program of the one that has run for longest.
func (s *step) noteProgram() {
	h := &s.rollout.history
	var oldest *Node
	for _, n := range s.all() {
		h.Level = max(h.Level, n.Report.Level)
		if n.Process != nil && !n.place.elsewhere && !n.outdated(s) && (oldest == nil || n.Record.StartedAt.Before(oldest.Record.StartedAt)) {
			oldest = n
		}
	}
	if oldest == nil {
		return
	}
	maxLevel := 0
	if oldest.Report.Node != "" {
		maxLevel = max(1, oldest.Report.Process.MaxLevel)
	}
	*h = revision.Seen(*h, revision.Name(oldest.Record.Executable), oldest.Report.Version, maxLevel)
}

// addMixedVersions sets the condition ClusterMixedVersions.
func (s *step) addMixedVersions(st *v1alpha1.ClusterStatus) {
	var reporting []*Node
	var versions, pending []string
	differ := false
	for _, n := range s.all() {
		if n.Process == nil {
			continue
		}
		if n.hasOtherProgram(s) {
			pending = append(pending, n.Spec.ID)
		}
		if n.Report.Node != "" {
			differ = differ || slices.ContainsFunc(reporting, n.differsFrom)
			reporting = append(reporting, n)
			versions = append(versions, n.Spec.ID+" "+n.describeProgram())
		}
	}
	status, reason, parts := v1alpha1.ConditionTrue, v1alpha1.RestartPending, []string(nil)
	if differ {
		reason, parts = v1alpha1.ProgramsDiffer, []string{"the nodes run different programs: " + strings.Join(versions, ", ")}
	}
	switch {
	case len(pending) > 0:
		parts = append(parts, fmt.Sprintf(`the controller would start %s with another program; to restart them, run "wiberctl rollout restart"`, strings.Join(pending, ", ")))
	case !differ:
		status, reason = v1alpha1.ConditionFalse, v1alpha1.SameProgram
		if pinned := s.rollout.history.Pinned; pinned != "" {
			parts = []string{fmt.Sprintf(`rolled back to the program %s; "wiberctl rollout restart" returns to the controller's`, pinned)}
		}
	}
	s.setCondition(&st.Conditions, s.Object.Generation, v1alpha1.ClusterMixedVersions, status, reason, strings.Join(parts, "; "))
}

// hasOtherProgram reports whether a rollout would give the node's process another program.
func (n *Node) hasOtherProgram(s *step) bool {
	wanted, build := s.programs().Wanted(s.rollout.history), n.Report.Process.Build
	own := wanted == s.o.Executable && s.o.Build != ""
	switch {
	case n.place.elsewhere:
		return false
	case own && build != "":
		return build != s.o.Build
	case n.Record.Executable != "":
		return revision.Name(n.Record.Executable) != revision.Name(wanted)
	}
	return own && n.Report.Node != "" // a program that reports no build is an older one
}

// differsFrom reports whether two nodes report different programs. A version that names a commit is
// enough: two machines that build that commit may get different files.
func (n *Node) differsFrom(other *Node) bool {
	version := n.Report.Version
	platform, id, _ := strings.Cut(n.Report.Process.Build, " ")
	otherPlatform, otherID, _ := strings.Cut(other.Report.Process.Build, " ")
	if version != other.Report.Version || (id == "") != (otherID == "") {
		return true
	}
	vague := strings.HasSuffix(version, "-dev") || strings.HasSuffix(version, "dirty")
	return vague && platform == otherPlatform && id != otherID
}

func (n *Node) describeProgram() string {
	if _, id, ok := strings.Cut(n.Report.Process.Build, " "); ok {
		return fmt.Sprintf("%s (build %s)", n.Report.Version, id)
	}
	return n.Report.Version
}
