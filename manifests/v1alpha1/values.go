package v1alpha1

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Duration is a non-negative duration, written for example as 10s, 1m30s, 250ms or 7d. The unit
// is required.
type Duration time.Duration

// Duration returns the duration as a time.Duration.
func (d Duration) Duration() time.Duration { return time.Duration(d) }

// String returns the duration without trailing zero units: 2m, not 2m0s.
func (d Duration) String() string {
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// inDays is like String, but uses years or days if that gives a whole number.
func (d Duration) inDays() string {
	const day, year = Duration(24 * time.Hour), Duration(365 * 24 * time.Hour)
	switch {
	case d%year == 0:
		return fmt.Sprintf("%dy", d/year)
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}

// ParseDuration parses a duration. It rejects signs, missing units and values out of range.
func ParseDuration(s string) (Duration, error) {
	if _, err := strconv.ParseFloat(s, 64); err == nil {
		return 0, fmt.Errorf("duration %q needs a unit, as in %[2]ss, %[2]sh or %[2]sd", s, strings.TrimLeft(s, "+-"))
	}
	if strings.HasPrefix(s, "-") || strings.HasPrefix(s, "+") {
		return 0, fmt.Errorf("duration %q must not have a sign; use a duration such as 10s", s)
	}
	d, err := time.ParseDuration(ExpandDays(s))
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%q is not a duration such as 250ms, 1m30s, 7d or 1w", s)
	}
	return Duration(d), nil
}

// ageDays matches the years, weeks and days at the start of a duration, such as the 1y2d of 1y2d3h.
// time.ParseDuration does not support these units.
var ageDays = regexp.MustCompile(`^(-?)(?:(\d{1,3}(?:\.\d{1,4})?)y)?(?:(\d{1,4}(?:\.\d{1,4})?)w)?(?:(\d{1,5}(?:\.\d{1,4})?)d)?`)

// ExpandDays converts the years, weeks and days at the start of a duration to hours. For example,
// 3d4h becomes 72h4h. Tables print ages with years and days, but time.ParseDuration does not know
// these units.
func ExpandDays(text string) string {
	m := ageDays.FindStringSubmatch(text)
	if m[0] == m[1] {
		return text
	}
	hours := 0.0
	for i, days := range []float64{365, 7, 1} {
		n, _ := strconv.ParseFloat(m[2+i], 64) // 0 if the text does not have this unit
		hours += n * days * 24
	}
	return m[1] + strconv.FormatFloat(math.Round(hours*1e4)/1e4, 'f', -1, 64) + "h" + text[len(m[0]):]
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := ParseDuration(string(text))
	if err != nil {
		return err
	}
	*d = v
	return nil
}

// Size is a number of bytes, written for example as 512MB or 1GiB. The unit is required.
type Size int64

// sizeUnits are the units from the largest to the smallest.
var sizeUnits = []struct {
	name  string
	bytes int64
}{{"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"KB", 1e3}, {"B", 1}}

// String returns the size in the largest unit that gives a whole number.
func (s Size) String() string {
	for _, u := range sizeUnits {
		if s != 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.name
		}
	}
	return "0B"
}

// inWords is like String, but writes "1234 bytes" instead of "1234B".
func (s Size) inWords() string {
	if s%1000 != 0 && s%1024 != 0 {
		return fmt.Sprintf("%d bytes", s)
	}
	return s.String()
}

// sizeText matches a size: the number, the unit's prefix, the i of a binary unit, and the B.
var sizeText = regexp.MustCompile(`^(\d{1,19}(?:\.\d{1,19})?) ?(?i:(?:([kmgt])(i?))?(b?))$`)

// ParseSize parses a size such as 512MB, 1.5 GB, 1GiB or 10Gi. A fraction of a byte is rounded down.
// It rejects signs, missing units, values out of range, and units such as M, which are decimal in
// Kubernetes but binary in Java and Docker.
func ParseSize(s string) (Size, error) {
	notSize := fmt.Errorf("%q is not a size such as 512MB or 1GiB", s)
	m := sizeText.FindStringSubmatch(s)
	if m == nil {
		return 0, notSize
	}
	number, prefix, binary := m[1], strings.ToUpper(m[2]), m[3] != ""
	switch bytes := m[4] != ""; {
	case prefix == "" && !bytes:
		return 0, fmt.Errorf("size %q needs a unit, as in %sMB", s, number)
	case !binary && !bytes:
		return 0, fmt.Errorf("size %q has an ambiguous unit; write %[2]s%[3]sB or %[2]s%[3]siB", s, number, prefix)
	}
	size, ok := new(big.Rat).SetString(number)
	step := big.NewRat(1000, 1)
	if binary {
		step = big.NewRat(1024, 1)
	}
	if !ok || prefix == "" && !size.IsInt() {
		return 0, notSize
	}
	for range slices.Index([]string{"", "K", "M", "G", "T"}, prefix) {
		size.Mul(size, step)
	}
	whole := new(big.Int).Quo(size.Num(), size.Denom())
	if !whole.IsInt64() {
		return 0, notSize
	}
	return Size(whole.Int64()), nil
}

// MarshalText implements encoding.TextMarshaler.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Size) UnmarshalText(text []byte) error {
	v, err := ParseSize(string(text))
	if err != nil {
		return err
	}
	*s = v
	return nil
}

// Time is a time with a precision of seconds, like metav1.Time. It is encoded as RFC 3339 in UTC.
// The zero time is encoded as null.
type Time struct{ time.Time }

// MarshalJSON returns RFC 3339 in UTC without fractional seconds, or null for the zero time.
func (t Time) MarshalJSON() ([]byte, error) { return marshalTime(t.Time, time.RFC3339) }

// UnmarshalJSON accepts RFC 3339, with or without fractional seconds, or null.
func (t *Time) UnmarshalJSON(data []byte) error { return unmarshalTime(&t.Time, data) }

// UnmarshalText accepts RFC 3339, with or without fractional seconds.
func (t *Time) UnmarshalText(text []byte) error { return parseTime(&t.Time, string(text)) }

// MicroTime is a time with a precision of microseconds, like metav1.MicroTime.
type MicroTime struct{ time.Time }

// MarshalJSON returns RFC 3339 in UTC with six fractional digits, or null for the zero time.
func (t MicroTime) MarshalJSON() ([]byte, error) {
	return marshalTime(t.Time, "2006-01-02T15:04:05.000000Z07:00")
}

// UnmarshalJSON accepts RFC 3339, with or without fractional seconds, or null.
func (t *MicroTime) UnmarshalJSON(data []byte) error { return unmarshalTime(&t.Time, data) }

// UnmarshalText accepts RFC 3339, with or without fractional seconds.
func (t *MicroTime) UnmarshalText(text []byte) error { return parseTime(&t.Time, string(text)) }

func marshalTime(t time.Time, layout string) ([]byte, error) {
	if t.IsZero() {
		return []byte("null"), nil
	}
	return []byte(`"` + t.UTC().Format(layout) + `"`), nil
}

func unmarshalTime(t *time.Time, data []byte) error {
	if bytes.Equal(data, []byte("null")) {
		*t = time.Time{}
		return nil
	}
	var s string
	if err := json.Unmarshal(data, &s); err != nil {
		return errors.New("a time is a string such as 2026-11-22T10:00:00Z")
	}
	return parseTime(t, s)
}

func parseTime(t *time.Time, s string) error {
	v, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return fmt.Errorf("%q is not a time such as 2026-11-22T10:00:00Z", s)
	}
	*t = v.UTC()
	return nil
}
