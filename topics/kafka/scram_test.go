package kafka

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

// scramClient computes a client's messages without the library that the server uses.
type scramClient struct {
	mechanism, name, password string
	repeatsNonce              bool // like librdkafka before 2.6.1
}

const clientNonce = "fyko+d2lbbFgONRv9qkxdawL"

func (s scramClient) first() string { return "n,,n=" + s.name + ",r=" + clientNonce }

// final returns the client's final message, and the answer that it expects.
func (s scramClient) final(serverFirst string) (clientFinal, serverFinal string) {
	newHash, fields := scramHashes[s.mechanism], strings.Split(serverFirst, ",")
	sign := func(key []byte, text string) []byte {
		mac := hmac.New(newHash, key)
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	salt, _ := base64.StdEncoding.DecodeString(fields[1][2:])
	salted, _ := pbkdf2.Key(newHash, s.password, salt, 4096, newHash().Size())
	nonce := fields[0][2:]
	if s.repeatsNonce {
		nonce = clientNonce + nonce
	}
	signed := s.first()[3:] + "," + serverFirst + ",c=biws,r=" + nonce
	proof, stored := sign(salted, "Client Key"), newHash()
	stored.Write(proof)
	subtle.XORBytes(proof, proof, sign(stored.Sum(nil), signed))
	encode := base64.StdEncoding.EncodeToString
	return "c=biws,r=" + nonce + ",p=" + encode(proof), "v=" + encode(sign(sign(salted, "Server Key"), signed))
}

func (c *client) sendToken(token string) *kmsg.SASLAuthenticateResponse {
	return ask[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(token)})
}

// begin returns a connection that has sent the first message, and the server's answer.
func (s scramClient) begin(r *rig) (c *client, serverFirst string) {
	c = r.stranger()
	r.equal("handshake", ask[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: s.mechanism}).ErrorCode, none)
	resp := c.sendToken(s.first())
	if resp.ErrorCode != none {
		r.t.Fatalf("%+v: %s", s, show(resp))
	}
	return c, string(resp.SASLAuthBytes)
}

func TestSCRAMLogins(t *testing.T) {
	var list access.List
	list.Set(map[string]access.Rules{"": testRules})
	guard := access.New(access.Options{List: &list, IsLocal: func(net.Conn) bool { return false },
		Passwords: func(name string) string { return name + "-old" }, SecondPasswords: func(name string) string { return name + "-new" }})
	const wrong = "wrong name or password"
	serveWith(t, func(o *Options) { o.Guard = guard }, func(r *rig) {
		for _, x := range []struct {
			scramClient
			refusal string
		}{
			{scramClient{"SCRAM-SHA-256", "shop", "shop-old", false}, ""},
			{scramClient{"SCRAM-SHA-512", "shop", "shop-old", false}, ""},
			{scramClient{"SCRAM-SHA-256", "shop", "shop-new", false}, ""},
			{scramClient{"SCRAM-SHA-512", "shop", "shop-new", true}, ""},
			{scramClient{"SCRAM-SHA-256", "shop", "shop-old", true}, ""},
			{scramClient{"SCRAM-SHA-256", "shop", "reader-old", false}, wrong},
			{scramClient{"SCRAM-SHA-256", "shop", "guessed", true}, wrong},
			{scramClient{"SCRAM-SHA-256", "nobody", "guessed", false}, wrong},
			{scramClient{"SCRAM-SHA-256", "bad name", "bad name-old", false}, wrong},
			{scramClient{"SCRAM-SHA-256", "nobody", "nobody-old", false}, "nobody has no permissions"},
		} {
			c, serverFirst := x.begin(r)
			clientFinal, serverFinal := x.final(serverFirst)
			resp := c.sendToken(clientFinal)
			if x.refusal == "" {
				r.equal("the server's proof", string(resp.SASLAuthBytes), serverFinal)
				r.equal("permissions", c.topics(metadataRequest(false, "orders", "shop")), "[orders:error 29 shop:error 3]")
				continue
			}
			if resp.ErrorCode != saslAuthenticationFailed || !strings.Contains(*resp.ErrorMessage, x.refusal) || len(resp.SASLAuthBytes) > 0 {
				r.t.Errorf("%+v: %s", x, show(resp))
			}
			r.equal("closed after", c.closed(), "0s")
		}
		r.equal("wrong passwords", guard.WrongPasswords(), 4)
	})
}

func TestSCRAMRefusesShortcuts(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		for _, repeats := range []bool{false, true} {
			s := scramClient{"SCRAM-SHA-256", "shop", password, repeats}
			unfinished, serverFirst := s.begin(r)
			unfinished.send(&kmsg.MetadataRequest{})
			r.equal("a request before the proof is closed after", unfinished.closed(), "0s")
			proof, _ := s.final(serverFirst)
			c, _ := s.begin(r)
			r.equal("the proof of another connection", c.sendToken(proof).ErrorCode, saslAuthenticationFailed)
		}
		for _, first := range []string{"", "n,,n=shop", "n,a=admin,n=shop,r=x", "p=tls-unique,,n=shop,r=x"} {
			c := r.stranger()
			ask[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-512"})
			r.equal(first, c.sendToken(first).ErrorCode, saslAuthenticationFailed)
		}
	})
}

func TestSCRAMWithRawTokens(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		s, c := scramClient{mechanism: "SCRAM-SHA-256", name: "reader", password: password}, r.stranger()
		c.outc <- frame(&kmsg.SASLHandshakeRequest{Mechanism: s.mechanism}, 1)
		c.sent++
		receive[*kmsg.SASLHandshakeResponse](c, 0)
		exchange := func(token string) string {
			c.outc <- append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...)
			b, err := c.readFrame()
			if err != nil {
				r.t.Fatal(err)
			}
			return string(b[4:])
		}
		clientFinal, serverFinal := s.final(exchange(s.first()))
		r.equal("the server's proof", exchange(clientFinal), serverFinal)
		r.equal("topics", c.topics(metadataRequest(false, "orders")), "[orders:2]")
	})
}

func TestOnlyKnownKeysSkipTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := newSCRAMKeys()
		logIn := func(guess string) (ok, waited bool) {
			ctx, cancel := context.WithTimeout(t.Context(), loginTimeout)
			defer cancel()
			s := scramClient{mechanism: "SCRAM-SHA-256", name: "shop", password: guess}
			l, _ := beginSCRAM(s.mechanism, "demo", s.first())
			clientFinal, _ := s.final(l.serverFirst)
			_, ok = keys.check(ctx, l, password, clientFinal)
			return ok, ctx.Err() != nil
		}
		logIn(password)
		if _, err := keys.deriving.Acquire(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for _, guess := range []string{password, "guessed"} {
			if ok, waited := logIn(guess); ok != (guess == password) || waited == ok {
				t.Errorf("%s: accepted %v, waited %v", guess, ok, waited)
			}
		}
	})
}

// FuzzSCRAM checks that no pair of messages logs in, because their proof cannot cover the random nonce.
func FuzzSCRAM(f *testing.F) {
	s := scramClient{mechanism: "SCRAM-SHA-256", name: "shop", password: password}
	seed, _ := beginSCRAM(s.mechanism, "demo", s.first())
	keys, _ := newSCRAMKeys().derive(f.Context(), seed, password)
	for _, s.repeatsNonce = range []bool{false, true} {
		clientFinal, _ := s.final(strings.Replace(seed.serverFirst, seed.nonce, "NONCE", 1))
		f.Add(s.first(), clientFinal)
	}
	f.Fuzz(func(t *testing.T, first, final string) {
		if l, err := beginSCRAM(s.mechanism, "demo", first); err == nil {
			if _, ok := l.verify(keys, strings.ReplaceAll(final, "NONCE", l.nonce)); ok {
				t.Fatal("logged in")
			}
		}
	})
}
