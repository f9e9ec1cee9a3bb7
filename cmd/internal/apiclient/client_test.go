package apiclient

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// transport is an http.RoundTripper that calls a function instead of the network.
type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func newClient(f transport) *Client {
	return &Client{Base: "http://controller", HTTP: &http.Client{Transport: f}, Clock: timesvc.NewSystem(timesvc.Skew{})}
}

func respond(r *http.Request, status int, body string) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.WriteString(body)
	response := w.Result()
	response.Request = r
	return response, nil
}

func TestErrorsTellRefusedFromUnreachable(t *testing.T) {
	for _, test := range []struct {
		name        string
		err         error // of the transport
		status      int
		body        string
		code        int
		unreachable bool
	}{
		{name: "refused", status: 404, body: `{"reason":"NotFound","message":"no"}`, code: 404},
		{name: "refused outside /apis", status: 409, body: `{"error":{"code":"CONFLICT","message":"no"}}`, code: 409},
		{name: "another program", status: 404, body: `{}`},
		{name: "not JSON", status: 200, body: `<html>`},
		{name: "nothing listens", err: syscall.ECONNREFUSED, unreachable: true},
		{name: "invalid setting", err: &access.SettingError{Err: errors.New("no")}},
	} {
		c := newClient(func(r *http.Request) (*http.Response, error) {
			if test.err != nil {
				return nil, test.err
			}
			return respond(r, test.status, test.body)
		})
		err := c.Get(t.Context(), "/", nil, new(any))
		if err == nil || RefusalCode(err) != test.code || errors.As(err, new(*UnreachableError)) != test.unreachable {
			t.Errorf("%s: got %#v", test.name, err)
		}
	}
}

func TestRequestNamesTheClusterOfItsObject(t *testing.T) {
	var got []string
	c := newClient(func(r *http.Request) (*http.Response, error) {
		got = append(got, r.Method+" "+strings.TrimPrefix(r.URL.RequestURI(), Path))
		return respond(r, http.StatusOK, `{}`)
	})
	c.Cluster = "a"
	topic := v1alpha1.NewTopic()
	topic.Name = "t"
	query := url.Values{"dryRun": {"All"}}
	_, err1 := c.Object(t.Context(), topic)
	_, err2 := c.Shutdown(t.Context(), nil)
	topic.Namespace = "b"
	_, err3 := c.Put(t.Context(), topic, query)
	_, err4 := c.Delete(t.Context(), topic, nil)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	want := []string{"GET topics/t?cluster=a", "POST /cluster/shutdown", "PUT topics/t?cluster=b&dryRun=All", "DELETE topics/t?cluster=b"}
	if !reflect.DeepEqual(got, want) || len(query) != 1 {
		t.Errorf("got %q, want %q; the caller's query is now %v", got, want, query)
	}
}

func TestPutOfATopicWaitsForItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := time.Now().Add(3 * time.Second)
		c := newClient(func(r *http.Request) (*http.Response, error) {
			if time.Now().Before(ready) {
				return respond(r, http.StatusServiceUnavailable, `{"message":"no quorum"}`)
			}
			return respond(r, http.StatusCreated, `{}`)
		})
		c.Timeout = 2 * time.Second
		if _, err := c.Put(t.Context(), v1alpha1.NewTopic(), nil); RefusalCode(err) != http.StatusServiceUnavailable {
			t.Errorf("after the timeout: %v", err)
		}
		if r, err := c.Put(t.Context(), v1alpha1.NewTopic(), nil); err != nil || r.Result() != "created" {
			t.Errorf("within the timeout: %s, %v", r.Result(), err)
		}
	})
}

func TestKeeperReopensABrokenStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		attempts := 0
		k := &Keeper{Notify: func(text string) { got = append(got, text) }}
		k.Client = newClient(func(r *http.Request) (*http.Response, error) {
			if attempts++; attempts == 2 || attempts == 3 {
				return nil, syscall.ECONNREFUSED
			}
			return respond(r, http.StatusOK, fmt.Sprint("stream ", attempts))
		})
		open := func() (io.ReadCloser, error) { return k.Client.Open(t.Context(), "/", nil) }
		err := k.Keep(t.Context(), open, func(r io.Reader) error {
			text, err := io.ReadAll(r)
			if got = append(got, string(text)); attempts == 1 {
				return io.EOF
			}
			return Stop(err)
		})
		want := []string{"stream 1", "lost connection to the controller at http://controller; reconnecting", "reconnected", "stream 4"}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	})
}

func TestWarningHeaders(t *testing.T) {
	a := Response{Header: http.Header{"Warning": {`299 - "node n3 was stopped and is started: \"stopped\" was left out"`, "broken"}}}
	want := []string{`node n3 was stopped and is started: "stopped" was left out`}
	if got := a.Warnings(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
