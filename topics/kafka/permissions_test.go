package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

// password is the password for all names in these tests.
const password = "pw"

var testRules = access.Rules{"billing": {Write: []string{"*"}}, "reader": {Read: []string{"*"}}, "shop": {Write: []string{"shop"}}}

func (r *rig) allow(rules access.Rules) { r.list.Set(map[string]access.Rules{"": rules}) }

// stranger returns a connection that has not logged in, and that the server does not trust without
// a password.
func (r *rig) stranger() *client {
	r.untrusted.Store(true)
	defer r.untrusted.Store(false)
	return r.dial()
}

func plainToken(name, password string) []byte { return []byte("\x00" + name + "\x00" + password) }

func (c *client) authenticate(token []byte) *kmsg.SASLAuthenticateResponse {
	ask[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: plainMechanism})
	return ask[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: token})
}

func (r *rig) logIn(name string) *client {
	c := r.stranger()
	r.equal("login of "+name, c.authenticate(plainToken(name, password)).ErrorCode, none)
	return c
}

// answer sends a request, and returns the response formatted as text.
func (c *client) answer(req kmsg.Request) string {
	c.t.Helper()
	c.send(req)
	b, err := c.readFrame()
	if c.received++; err != nil {
		c.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return show(decodeResponse(c.t, req.Key(), req.GetVersion(), b))
}

var authorizationFailed = regexp.MustCompile(`ErrorCode:(29|30|31)\b`)

// Each API is tried without a login and with three names: shop, reader and billing. Each name may
// use the APIs of the names before it. The sample requests refer to the topic "orders", and to
// consumer groups that read it.
func TestEveryAPIChecksItsPermission(t *testing.T) {
	for _, key := range apiKeys() {
		if key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate {
			continue
		}
		serve(t, func(r *rig) {
			r.furnish()
			r.allow(testRules)
			if c := r.stranger(); key != kmsg.ApiVersions {
				c.send(sample(key, apis[key].newest))
				r.equal(key.Name()+" without a login is closed after", c.closed(), "0s")
			}
			may := false
			for _, name := range []string{"shop", "reader", "billing"} {
				may = may || examples[key].allowed == name
				if got := r.logIn(name).answer(sample(key, apis[key].newest)); authorizationFailed.MatchString(got) == may {
					r.t.Errorf("%s: %s: %s", name, key.Name(), got)
				}
			}
			if _, ok := r.Topic("orders"); !ok {
				r.t.Errorf("%s has deleted the topic", key.Name())
			}
		})
	}
}

// Like Apache Kafka, the server denies the request only if it would otherwise create the topic.
func TestAutoCreationNeedsTheWritePermission(t *testing.T) {
	for _, tc := range []struct {
		asks, disabled bool
		want           string
	}{
		{asks: true, want: "[orders:2 new:error 29]"},
		{asks: false, want: "[orders:2 new:error 3]"},
		{asks: true, disabled: true, want: "[orders:2 new:error 3]"},
	} {
		var log strings.Builder
		change := func(o *Options) { o.NoAutoCreate, o.Logger = tc.disabled, slog.New(slog.NewTextHandler(&log, nil)) }
		serveWith(t, change, func(r *rig) {
			r.allow(testRules)
			r.equal("topics", r.logIn("reader").topics(metadataRequest(tc.asks, "orders", "new")), tc.want)
			if _, ok := r.Topic("new"); ok {
				r.t.Error("the topic was created")
			}
		})
		if strings.Contains(log.String(), "reader has no write permission for topic new: add ") != (tc.asks && !tc.disabled) {
			t.Errorf("%+v: the log has %q", tc, log.String())
		}
	}
}

func TestListsHaveOnlyReadableTopics(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		r.allow(testRules)
		shop, reader := r.logIn("shop"), r.logIn("reader")
		create := func(name string) kmsg.Request {
			return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}, AllowAutoTopicCreation: true}
		}
		commit := func(group string, topics ...string) kmsg.Request {
			req := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1}
			for _, name := range topics {
				req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 77}}})
			}
			return req
		}
		orders, _ := r.Topic("orders")
		for _, x := range []struct {
			c         *client
			req       kmsg.Request
			has, lack string
		}{
			{reader, create("shop"), "ErrorCode:29", "Partitions"},
			{shop, create("shop"), "Partitions", "ErrorCode"},
			{shop, create("missing"), "ErrorCode:29", "Partitions"},
			{shop, &kmsg.MetadataRequest{}, "shop", "orders"},
			{shop, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: topicID(orders)}}}, "ErrorCode:29", "orders"},
			{shop, commit("mine", "orders", "shop"), "{Topic:shop Partitions:[{}]} {Topic:orders Partitions:[{ErrorCode:29}]}", "ErrorCode:30"},
			{reader, &kmsg.OffsetFetchRequest{Version: 7, Group: "mine"}, "shop", "orders"},
			{reader, commit("mine", "orders"), "orders", "ErrorCode"},
			{shop, &kmsg.OffsetFetchRequest{Version: 7, Group: "mine"}, "shop", "orders"},
			{shop, &kmsg.OffsetFetchRequest{Version: 7, Group: "mine", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}, "ErrorCode:29", "77"},
			{shop, &kmsg.ListGroupsRequest{}, "mine", "idle"},
		} {
			if got := x.c.answer(x.req); !strings.Contains(got, x.has) || strings.Contains(got, x.lack) {
				r.t.Errorf("%s: %s", show(x.req), got)
			}
		}
	})
}

func TestFailedLoginsCloseTheConnection(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		for token, want := range map[string]string{
			"\x00shop\x00guessed":    "wrong name or password",
			"\x00nobody\x00pw":       `add "{name: nobody, read: TOPIC}" to spec.access`,
			"admin\x00shop\x00pw":    "asks to act as another name",
			"shop:pw":                "malformed",
			"\x00shop\x00pw\x00more": "malformed",
		} {
			c := r.stranger()
			if resp := c.authenticate([]byte(token)); resp.ErrorCode != saslAuthenticationFailed || !strings.Contains(*resp.ErrorMessage, want) {
				r.t.Errorf("%q: %s", token, show(resp))
			}
			r.equal("closed after", c.closed(), "0s")
		}
		for _, x := range []struct {
			c    *client
			req  kmsg.Request
			want string
		}{
			{r.stranger(), &kmsg.SASLHandshakeRequest{Mechanism: "GSSAPI"}, "{ErrorCode:33 SupportedMechanisms:[PLAIN SCRAM-SHA-256 SCRAM-SHA-512]}"},
			{r.stranger(), &kmsg.SASLAuthenticateRequest{SASLAuthBytes: plainToken("shop", password)}, "{ErrorCode:34 "},
			{r.logIn("shop"), &kmsg.SASLHandshakeRequest{Mechanism: plainMechanism}, "{ErrorCode:34 "},
		} {
			if got := x.c.answer(x.req); !strings.HasPrefix(got, x.want) {
				r.t.Errorf("%s: %s", show(x.req), got)
			}
			r.equal("closed after", x.c.closed(), "0s")
		}
	})
}

// loginV0 returns the bytes of a login with version 0 of the handshake, as kafka-python sends them.
func loginV0(token []byte) []byte {
	return slices.Concat(frame(&kmsg.SASLHandshakeRequest{Mechanism: plainMechanism}, 1), binary.BigEndian.AppendUint32(nil, uint32(len(token))), token)
}

func TestLoginWithARawToken(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		for token, want := range map[string]string{"shop\x00shop\x00pw": "00000000 <nil>", "shop\x00shop\x00guessed": " EOF", strings.Repeat("x", maxLoginBytes+1): " EOF"} {
			c := r.stranger()
			c.outc <- loginV0([]byte(token))
			r.equal("handshake", receive[*kmsg.SASLHandshakeResponse](c, 0).ErrorCode, none)
			b, err := c.readFrame()
			if r.equal("response", fmt.Sprintf("%x %v", b, err), want); err == nil {
				c.sent++
				r.equal("code", ask[*kmsg.DescribeClusterResponse](c, sample(kmsg.DescribeCluster, 0)).ErrorCode, none)
			}
		}
	})
}

func TestStrangersAreLimited(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		known, silent, large := r.logIn("shop"), r.stranger(), r.stranger()
		large.send(&kmsg.ApiVersionsRequest{ClientSoftwareName: strings.Repeat("x", maxLoginBytes)})
		r.equal("a large request is closed after", large.closed(), "0s")
		silent.alive()
		r.equal("a client without a login is closed after", silent.closed(), loginTimeout)
		oldest := r.stranger()
		for range testConnections {
			r.stranger()
		}
		r.equal("the oldest stranger is closed after", oldest.closed(), "0s")
		r.logIn("reader").alive()
		known.alive()
	})
}

func TestALostPermissionEndsAFetch(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		r.allow(access.Rules{access.Anyone: {Read: []string{"orders"}}, "shop": {Read: []string{"*"}}})
		anyone, shop := r.stranger(), r.logIn("shop")
		anyone.send(fetchRequest(2, 0))
		synctest.Wait()
		anyone.silent()
		r.allow(access.Rules{"shop": {Read: []string{"*"}}})
		synctest.Wait()
		r.equal("watches", r.Watches(), 0)
		if _, err := anyone.readFrame(); err == nil { // the server may send an empty response before it closes the connection
			anyone.closed()
		}
		shop.alive()
	})
}

type addressedConn struct {
	net.Conn
	local net.Addr
}

func (c addressedConn) LocalAddr() net.Addr { return c.local }

type brokerList struct {
	Backend
	all []Broker
}

func (b brokerList) Brokers() []Broker { return b.all }

func TestLoopbackClientsGetAddressesThatTheyCanUse(t *testing.T) {
	for _, x := range []struct {
		local   string
		brokers []Broker
		want    string
	}{
		{"127.0.0.1", []Broker{{Host: "wiber-0.wiber"}}, "127.0.0.1"},
		{"127.0.0.1", []Broker{{Host: "10.0.0.1"}, {Host: "10.0.0.1"}}, "127.0.0.1 127.0.0.1"},
		{"127.0.0.1", []Broker{{Host: "wiber-0.wiber"}, {Host: "wiber-1.wiber"}}, "wiber-0.wiber wiber-1.wiber"},
		{"127.0.0.1", []Broker{{Host: "kafka.example", Advertised: true}}, "kafka.example"},
		{"10.0.0.1", []Broker{{Host: "wiber-0.wiber"}}, "wiber-0.wiber"},
	} {
		c := conn{Server: &Server{backend: brokerList{all: x.brokers}}, nc: addressedConn{local: &net.TCPAddr{IP: net.ParseIP(x.local)}}}
		var hosts []string
		for _, b := range c.brokers() {
			hosts = append(hosts, b.Host)
		}
		if got := strings.Join(hosts, " "); got != x.want {
			t.Errorf("%v at %s: %s", x.brokers, x.local, got)
		}
	}
}

// FuzzLogin sends arbitrary bytes on a connection that needs a password, followed by a request for
// metadata. Unless the bytes contain the password, the server must close the connection without
// revealing a topic.
func FuzzLogin(f *testing.F) {
	handshake := frame(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: plainMechanism}, 1)
	for _, token := range [][]byte{plainToken("reader", password), plainToken("reader", "guessed")} {
		f.Add(loginV0(token))
		f.Add(slices.Concat(handshake, frame(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: token}, 2)))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		serve(t, func(r *rig) {
			r.furnish()
			r.allow(testRules)
			c := r.stranger()
			c.outc <- slices.Concat(data, frame(&kmsg.MetadataRequest{Version: 1}, 3))
			all, err := io.ReadAll(c.conn)
			if !bytes.Contains(data, []byte(password)) && (os.IsTimeout(err) || bytes.Contains(all, []byte("orders"))) {
				r.t.Fatalf("read %q, %v", all, err)
			}
		})
	})
}
