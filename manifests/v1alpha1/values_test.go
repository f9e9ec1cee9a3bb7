package v1alpha1

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"10s": 10 * time.Second, "1m30s": 90 * time.Second, "250ms": 250 * time.Millisecond, "0s": 0, "2m": 2 * time.Minute, "1.5h": 90 * time.Minute, "1d12h": 36 * time.Hour,
		"1w": 168 * time.Hour, "2w1d3h": 363 * time.Hour, "0.1d": 144 * time.Minute, "0.5y": 4380 * time.Hour} {
		if got, err := ParseDuration(text); err != nil || got.Duration() != want {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for text, message := range map[string]string{"10": "needs a unit, as in 10s", "0": "needs a unit", "-1s": "sign", "+1s": "sign", "": "not a duration", "1d1w": "not a duration",
		"1s ": "not a duration", "ten": "not a duration", "10000000h": "not a duration", "NaN": "unit"} {
		if _, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%q: got error %v, want %q in it", text, err, message)
		}
	}
}

func TestDurationString(t *testing.T) {
	for value, want := range map[Duration]string{0: "0s", Duration(2 * time.Minute): "2m", Duration(time.Hour): "1h", Duration(60 * time.Second): "1m",
		Duration(90 * time.Second): "1m30s", Duration(time.Hour + time.Second): "1h0m1s", Duration(time.Second): "1s", Duration(70 * time.Minute): "1h10m"} {
		if got := value.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if again, err := ParseDuration(want); err != nil || again != value {
			t.Errorf("%s is read back as %v, %v", want, again, err)
		}
	}
}

func TestValuesInJSON(t *testing.T) {
	type values struct {
		D Duration
		T Time
		M *MicroTime
	}
	var v values
	text := `{"D":"10s","T":"2026-11-22T10:00:00+01:00","M":"2026-11-22T09:00:00.000001Z"}`
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	if want := `{"D":"10s","T":"2026-11-22T09:00:00Z","M":"2026-11-22T09:00:00.000001Z"}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, wrong := range []string{`{"D":10}`, `{"D":"10"}`, `{"T":"yesterday"}`, `{"T":5}`} {
		if err := json.Unmarshal([]byte(wrong), &v); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]Size{"512MB": 512e6, "1GiB": 1 << 30, "128MiB": 128 << 20, "3KB": 3000, "7B": 7, "0B": 0, "1001MB": 1001e6} {
		got, err := ParseSize(text)
		if err != nil || got != want || got.String() != text {
			t.Errorf("%s: got %d, %v, written as %s", text, got, err, got)
		}
	}
	for text, want := range map[string]Size{"512Mi": 512 << 20, "10Gi": 10 << 30, "1.5GB": 1.5e9, "1 GB": 1e9, "2kB": 2000, "1gb": 1e9, "1TiB": 1 << 40, "2TB": 2e12,
		"0.1KiB": 102, "010MB": 10e6} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("%s: got %d, %v", text, got, err)
		}
	}
	for text, message := range map[string]string{"512": "needs a unit, as in 512MB", "": "not a size", "-1MB": "not a size", "1,5GB": "not a size", "1.5B": "not a size", "1iB": "not a size",
		"512M": "write 512MB or 512MiB", "2g": "write 2GB or 2GiB", "9999999999GiB": "not a size", "99999999999999999999": "not a size", "MB": "not a size", "1GBMB": "not a size"} {
		if _, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%q: got error %v, want %q in it", text, err, message)
		}
	}
}

func TestLimitsUseLargeUnitsOnlyIfExact(t *testing.T) {
	const day = Duration(24 * time.Hour)
	for want, r := range map[string]Retention{
		"7d, 10GB, 5 messages":    {Age: 7 * day, Bytes: 10e9, Messages: 5},
		"100y, 2MiB":              {Age: 36500 * day, Bytes: 2 << 20},
		"366d":                    {Age: 366 * day},
		"36h":                     {Age: day + day/2},
		"168h0m1s, 1000001 bytes": {Age: 7*day + Duration(time.Second), Bytes: 1e6 + 1},
	} {
		if got := strings.Join(r.Limits(), ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
