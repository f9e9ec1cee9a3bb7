package wire

// Topic is a topic or a pattern, with an optional partition.
//
// Deprecated: Use TopicSelector.
type Topic = TopicSelector

// ReadLevel is the consistency level of a read.
//
// Deprecated: Use Consistency.
type ReadLevel = Consistency

// ParseReadLevel parses the value of read=.
//
// Deprecated: Use ParseConsistency.
func ParseReadLevel(s string) (Consistency, *Error) { return ParseConsistency(s) }

// Later reports whether the same request may succeed later or on another node.
//
// Deprecated: Use Retryable.
func (c Code) Later() bool { return c.Retryable() }

// SlowError is the error that ends a subscription which has fallen too far behind.
//
// Deprecated: Use Errorf with the code Busy.
func SlowError(sid, next string, behind uint64) *Error {
	return Errorf(Busy, "sub=%s next=%s behind=%d", sid, next, behind)
}

// Wild reports whether the name is a pattern.
//
// Deprecated: Use IsPattern.
func (t TopicSelector) Wild() bool { return t.IsPattern() }
