package v1alpha1

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/wiber/wiber/topics/wire"
)

// ByteSize is a number of bytes.
//
// Deprecated: Use Size.
type ByteSize = Size

// The binary units of a size.
//
// Deprecated: Use a number, such as Size(512 << 20).
const (
	KiB Size = 1 << 10
	MiB Size = 1 << 20
	GiB Size = 1 << 30
	TiB Size = 1 << 40
)

// DefaultHotLog is the only value that ClusterSpec.HotLog accepts.
//
// Deprecated: That field has no effect.
const DefaultHotLog = GiB

// RoleCandidate is never reported.
//
// Deprecated: A node that leads no shard has RoleFollower.
const RoleCandidate Role = "candidate"

// ParseByteSize is like ParseSize, but also accepts the unit TiB, and a number without a unit.
//
// Deprecated: Use ParseSize.
func ParseByteSize(s string) (Size, error) {
	digits, unit := s, Size(1)
	if rest, ok := strings.CutSuffix(s, "TiB"); ok {
		digits, unit = rest, TiB
	}
	if n, err := strconv.ParseUint(digits, 10, 63); err == nil && Size(n) <= math.MaxInt64/unit {
		return Size(n) * unit, nil
	}
	return ParseSize(s)
}

// UnmarshalJSON accepts a string such as "512MB", a number of bytes, or null.
func (s *Size) UnmarshalJSON(data []byte) error {
	var text string
	if len(data) == 0 || data[0] != '"' {
		return json.Unmarshal(data, (*int64)(s))
	}
	if err := json.Unmarshal(data, &text); err != nil {
		return err
	}
	size, err := ParseByteSize(text)
	if err == nil {
		*s = size
	}
	return err
}

// ValidTopicName reports whether a topic may have this name.
//
// Deprecated: Use CheckName with KindTopic.
func ValidTopicName(name string) bool { return wire.CheckTopicName(name) == nil }

// clearDeprecated keeps the deprecated fields out of stored specs and out of the settings hash.
// Programs of release 0ee8579d refuse a spec that has them.
func (s *ClusterSpec) clearDeprecated() {
	if s.HotLog == DefaultHotLog {
		s.HotLog = 0
	}
}

// validateDeprecated refuses values that ask for an effect.
func (s *ClusterSpec) validateDeprecated(errs *FieldErrors) {
	const unsupported = "is %v, which is not supported; remove the field"
	if s.HotLog != 0 && s.HotLog != DefaultHotLog {
		errs.add("spec.hotLog", unsupported+" and set spec.retention", s.HotLog)
	}
	if s.FaultInjection {
		errs.add("spec.faultInjection", unsupported, true)
	}
	for i, n := range s.Nodes {
		if n.Decommission {
			errs.add(fmt.Sprintf("spec.nodes[%d].decommission", i), unsupported, true)
		}
	}
}
