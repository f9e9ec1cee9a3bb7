package proc

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
)

// LogParams are the query parameters of an HTTP request for a log. Controllers and nodes accept the
// same ones.
var LogParams = []string{"follow", "tail", "previous", "since", "until", "resume"}

// ParseLogOptions returns the options of a request for a log. The default is the whole log.
func ParseLogOptions(r *http.Request, clock timesvc.Clock) (o LogOptions, err error) {
	o = LogOptions{Tail: -1, Clock: clock}
	if o.Follow, err = web.Flag(r, "follow"); err != nil {
		return o, err
	}
	query := r.URL.Query()
	switch v := query.Get("previous"); {
	case v == "true":
		o.Previous = 1
	case v != "false" && query.Has("previous"):
		if o.Previous, err = strconv.Atoi(v); err != nil || o.Previous < 0 {
			return o, fmt.Errorf("previous=%q is not true or the number of restarts to go back", v)
		}
	}
	if query.Has("tail") {
		if o.Tail, err = strconv.Atoi(query.Get("tail")); err != nil || o.Tail < 0 {
			return o, fmt.Errorf("tail=%q is not a number of lines", query.Get("tail"))
		}
	}
	if o.Since, err = timeParam(query, "since", clock.Now()); err != nil {
		return o, err
	}
	if o.Until, err = timeParam(query, "until", clock.Now()); err != nil {
		return o, err
	}
	if o.Follow && query.Has("until") {
		return o, errors.New("follow and until are mutually exclusive")
	}
	if query.Has("resume") {
		if o.Resume, err = time.Parse(time.RFC3339Nano, web.Time(query, "resume")); err != nil {
			return o, fmt.Errorf("resume=%q is not the time of the last received line, such as 2026-11-22T10:00:00Z", query.Get("resume"))
		}
		if !o.Follow || query.Has("tail") || query.Has("since") {
			return o, errors.New("resume requires follow, and cannot be used with tail or since")
		}
	}
	if o.Follow && o.Previous > 0 {
		return o, errors.New("follow and previous are mutually exclusive: the log of a previous process does not grow")
	}
	return o, nil
}

// timeParam returns the zero time if the parameter is absent.
func timeParam(query url.Values, name string, now time.Time) (t time.Time, err error) {
	if !query.Has(name) {
		return t, nil
	}
	if t, err = ParseLogSince(web.Time(query, name), now); err != nil {
		return t, fmt.Errorf("%s: %w", name, err)
	}
	return t, nil
}

// Incarnation describes the log of one process in an HTTP response. Previous is the value of the
// "previous" parameter that selects this log; that value grows by one each time the node starts
// again.
type Incarnation struct {
	Previous int       `json:"previous"`
	From     time.Time `json:"from,omitzero"`
	Until    time.Time `json:"until"`
	Bytes    int64     `json:"bytes"`
}

// Incarnations returns the processes of a node that have a log, newest first.
func Incarnations(path string) ([]Incarnation, error) {
	runs, err := LogRuns(path)
	list := make([]Incarnation, len(runs))
	for i, run := range runs {
		list[i] = Incarnation{Previous: i, From: run.From.UTC(), Until: run.Until.UTC(), Bytes: run.Bytes}
	}
	return list, err
}

// IsNoLog reports whether an error of ReadLog means that the requested log does not exist.
func IsNoLog(err error) bool {
	return errors.Is(err, ErrNoLog) || errors.Is(err, ErrNoPreviousLog) || errors.Is(err, ErrNoOlderLog)
}
