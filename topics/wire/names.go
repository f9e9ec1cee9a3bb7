package wire

import (
	"strconv"
	"strings"

	"github.com/wiber/wiber/topics/batch"
)

// Limits of names, in bytes after percent-decoding.
const (
	MaxTopicBytes    = 249
	MaxIDBytes       = batch.MaxIDBytes
	MaxProducerBytes = 256
	MaxTagBytes      = 256
	MaxSIDBytes      = 64

	// MaxHeaders is the largest number of headers of a new message. Records from Kafka clients may
	// have up to batch.MaxHeaders.
	MaxHeaders = 256
	// MaxPartitions is the largest number of partitions of a topic.
	MaxPartitions = 65536
)

// AnyPartition is the value of TopicSelector.Partition if only a topic was named, without a
// partition.
const AnyPartition = -1

// TopicSelector selects a topic and optionally one of its partitions. In SUB and TOPICS, the
// name may be a pattern.
type TopicSelector struct {
	Name      string
	Partition int // a partition's number, or AnyPartition
}

// ParseTopic parses `name[/partition]`. It returns BAD_TOPIC for an invalid name and RANGE for
// an invalid partition.
func ParseTopic(s string) (TopicSelector, *Error) {
	name, partition, err := splitTopic(s)
	if err != nil {
		return TopicSelector{}, err
	}
	if err := CheckTopicName(name); err != nil {
		return TopicSelector{}, err
	}
	return TopicSelector{name, partition}, nil
}

// ParsePattern is like ParseTopic, but allows wildcards. Any dot-separated word may be `*`, which
// matches one word. The last word may be `>`, which matches one or more words.
func ParsePattern(s string) (TopicSelector, *Error) {
	if !strings.ContainsAny(s, "*>") {
		return ParseTopic(s)
	}
	name, partition, err := splitTopic(s)
	if err != nil {
		return TopicSelector{}, err
	}
	words := strings.Split(name, ".")
	for i, w := range words {
		if w == "*" || w == ">" && i == len(words)-1 {
			continue
		}
		if w == "" {
			return TopicSelector{}, Errorf(BadTopic, "pattern %s has an empty word", quote(name))
		}
		if strings.ContainsAny(w, "*>") {
			return TopicSelector{}, Errorf(BadTopic, "pattern %s: * matches one whole word, > all following words", quote(name))
		}
		if err := CheckTopicName(w); err != nil {
			return TopicSelector{}, Errorf(BadTopic, "pattern %s: a word has A-Z a-z 0-9 _ - or is * or >", quote(name))
		}
	}
	if len(name) > MaxTopicBytes {
		return TopicSelector{}, Errorf(BadTopic, "a pattern has at most %d characters, but this one has %d", MaxTopicBytes, len(name))
	}
	return TopicSelector{name, partition}, nil
}

// CheckTopicName returns BAD_TOPIC unless name has 1 to 249 of the characters A-Z a-z 0-9 . _ -.
// This check must not become stricter, because existing topics may have any such name.
func CheckTopicName(name string) *Error {
	if name == "" || len(name) > MaxTopicBytes {
		return Errorf(BadTopic, "a topic name has 1 to %d characters, but this one has %d", MaxTopicBytes, len(name))
	}
	for i := range len(name) {
		c := name[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return Errorf(BadTopic, "topic name %s: only A-Z a-z 0-9 . _ - are allowed", quote(name))
		}
	}
	return nil
}

// CheckNewTopicName is like CheckTopicName, but for a topic that does not exist yet. It also
// refuses "." and "..", which HTTP clients and servers remove from URL paths. Earlier versions
// allowed these names.
func CheckNewTopicName(name string) *Error {
	if name == "." || name == ".." {
		return Errorf(BadTopic, "a topic cannot be named . or .., because the paths of URLs cannot contain them: choose another name")
	}
	return CheckTopicName(name)
}

func splitTopic(s string) (string, int, *Error) {
	name, number, ok := strings.Cut(s, "/")
	if !ok {
		return s, AnyPartition, nil
	}
	n, err := strconv.ParseUint(number, 10, 31)
	if err != nil {
		return "", 0, Errorf(Range, "partition %s of topic %s is not a valid number", quote(number), quote(name))
	}
	return name, int(n), nil
}

// IsPattern reports whether the name is a pattern.
func (t TopicSelector) IsPattern() bool { return strings.ContainsAny(t.Name, "*>") }

// String implements fmt.Stringer.
func (t TopicSelector) String() string { return string(appendTopic(nil, t)) }

// MatchesName reports whether t selects the topic with this name.
func (t TopicSelector) MatchesName(name string) bool {
	pattern := t.Name
	for {
		p, prest, pmore := strings.Cut(pattern, ".")
		if p == ">" && !pmore {
			return name != ""
		}
		w, nrest, nmore := strings.Cut(name, ".")
		if p != w && (p != "*" || w == "") {
			return false
		}
		if !pmore || !nmore {
			return pmore == nmore
		}
		pattern, name = prest, nrest
	}
}

// Matches reports whether t selects a partition of a topic.
func (t TopicSelector) Matches(name string, partition int) bool {
	return (t.Partition == AnyPartition || t.Partition == partition) && t.MatchesName(name)
}

// quote prepares a client's input for an error text. It shortens long input, and puts it in quotes.
func quote(s string) string {
	const most = 60
	if len(s) > most {
		return strconv.QuoteToASCII(s[:most]) + "..."
	}
	return strconv.QuoteToASCII(s)
}
