package manifests

import (
	"embed"
	"io/fs"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

//go:embed samples
var sampleFiles embed.FS

// Samples returns the sample manifests.
//
// Deprecated: Copy the files of the folder manifests/samples.
func Samples() fs.FS {
	sub, _ := fs.Sub(sampleFiles, "samples") // fails only for an invalid name
	return sub
}

// zeroRetention is the warning for the form that isZeroRetention accepts.
const zeroRetention = "limits of 0 are ignored, and the cluster's default retention applies, if it has one; remove the field"

// isZeroRetention reports whether n is {age: 0s, bytes: 0, messages: 0}, which is how release
// 21388d6d writes a topic without limits. Any other limit of 0 is refused: the user may mean "keep
// forever", but the topic would inherit the cluster's limit.
func isZeroRetention(n *yaml.Node) bool {
	if n.Kind != yaml.MappingNode || len(n.Content) != 6 {
		return false
	}
	age, err := v1alpha1.ParseDuration(text(n, "age"))
	return err == nil && age == 0 && text(n, "bytes") == "0" && text(n, "messages") == "0"
}

// plainSize reads a size without a unit, which release 21388d6d accepts. A number below MinMemory
// is more likely a size whose unit was forgotten, so it is not read.
func plainSize(n *yaml.Node) (v1alpha1.Size, bool) {
	size, err := strconv.ParseInt(n.Value, 10, 64)
	return v1alpha1.Size(size), err == nil && v1alpha1.Size(size) >= v1alpha1.MinMemory
}
