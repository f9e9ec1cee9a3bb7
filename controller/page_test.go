package controller

import (
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests"
)

func TestPageDoesNotScaleAFollowedFile(t *testing.T) {
	t.Parallel()
	file := &File{Name: "/etc/cluster.yaml", Read: func() ([]manifests.Document, error) { return nil, nil }}
	for want, f := range map[string]*File{`"wiber-scale-elsewhere" content=""`: nil, "edit that file": file} {
		l := run(t, Options{State: t.TempDir(), File: f})
		if page := string(l.ask("GET", "/", nil, 200)); !strings.Contains(page, want) || strings.Contains(page, file.Name) {
			t.Errorf("the page lacks %s, or has the file's path:\n%s", want, page)
		}
		l.stop()
		l.end()
	}
	if got := scaleElsewhere(&File{StatefulSet: new(StatefulSet)}); !strings.Contains(got, "kubectl scale") {
		t.Errorf("the hint for a StatefulSet is %q", got)
	}
}
