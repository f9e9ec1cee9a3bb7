package kafkaconfig

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// values describes the values that Kafka accepts for a setting.
type values struct {
	Type     Type
	expected string // completes the sentence "it must be"
	parse    func(string) (normal string, ok bool)
}

func format(n int64) string { return strconv.FormatInt(n, 10) }

// number converts a value that has been checked.
func number(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}

func integers(t Type, least, most int64) values {
	return values{t, fmt.Sprintf("a number from %d to %d", least, most), func(s string) (string, bool) {
		n, err := strconv.ParseInt(s, 10, 64)
		return format(n), err == nil && n >= least && n <= most
	}}
}

func intFrom(least int64) values  { return integers(Int, least, math.MaxInt32) }
func longFrom(least int64) values { return integers(Long, least, math.MaxInt64) }

func oneOf(words ...string) values {
	return values{String, "one of " + strings.Join(words, ", "), func(s string) (string, bool) { return s, slices.Contains(words, s) }}
}

var booleans = values{Boolean, "true or false", func(s string) (string, bool) {
	s = strings.ToLower(s)
	return s, s == "true" || s == "false"
}}

var gzipLevels = values{Int, "a number from 1 to 9, or -1", func(s string) (string, bool) {
	n, err := strconv.ParseInt(s, 10, 64)
	return format(n), err == nil && (n == -1 || n >= 1 && n <= 9)
}}

var ratios = values{Double, "a number from 0 to 1", func(s string) (string, bool) {
	f, err := strconv.ParseFloat(s, 64)
	if f == math.Trunc(f) {
		s = strconv.FormatFloat(f, 'f', 1, 64)
	} else {
		s = strconv.FormatFloat(f, 'g', -1, 64)
	}
	return s, err == nil && f >= 0 && f <= 1
}}

// lists returns the lists that match a pattern, once spaces and repeated items are removed.
func lists(expected, pattern string) values {
	valid := regexp.MustCompile(pattern)
	return values{List, expected, func(s string) (string, bool) {
		s = strings.Join(split(s), ",")
		return s, valid.MatchString(s)
	}}
}

var (
	policies = lists("a list of compact and delete", `^((compact|delete)(,|$))*$`)
	replicas = lists("* or a list such as 0:1,1:2, of partitions and brokers", `^(\*|(\d+:\d+(,|$))*)$`)
)

// split returns the distinct items of a list.
func split(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" && !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	return items
}
