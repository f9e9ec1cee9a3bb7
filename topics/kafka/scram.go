package kafka

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"
	"sync"

	"github.com/xdg-go/scram"

	"github.com/wiber/wiber/topics/web"
)

// scramHashes has the hash function of each SCRAM mechanism (RFC 5802).
var scramHashes = map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}

// scramIterations is the least number that clients accept. More would gain nothing, because
// passwords are computed from a random key and cannot be guessed.
const scramIterations = 4096

// scramLogin is a SCRAM login after the client's first message.
//
// The server's first message does not depend on the password, or on whether the name is in use. So
// it reveals nothing, and costs nothing to compute. The client's proof is then checked against each
// password that the name has, by repeating the conversation with the keys of that password.
type scramLogin struct {
	mechanism, name string
	factors         scram.KeyFactors
	nonce           string // the server's part
	// The first messages of both sides.
	clientFirst, serverFirst string
}

// beginSCRAM checks a client's first message. The answer is the result's serverFirst.
func beginSCRAM(mechanism, clusterID, clientFirst string) (*scramLogin, error) {
	l := &scramLogin{mechanism: mechanism, nonce: rand.Text(), clientFirst: clientFirst}
	talk, serverFirst, err := l.converse(func(name string) scram.StoredCredentials {
		salt := sha256.Sum256([]byte(clusterID + "\x00" + name))
		l.name, l.factors = name, scram.KeyFactors{Salt: string(salt[:16]), Iters: scramIterations}
		return scram.StoredCredentials{KeyFactors: l.factors}
	})
	switch {
	case err != nil:
		return nil, clientErrorf("the first SCRAM message is invalid: %.100q", err)
	case talk.AuthzID() != "" && talk.AuthzID() != l.name:
		return nil, clientErrorf("the first SCRAM message asks to act as another name")
	}
	l.serverFirst = serverFirst
	return l, nil
}

// converse returns a conversation that has answered the client's first message.
func (l *scramLogin) converse(keys func(name string) scram.StoredCredentials) (talk *scram.ServerConversation, serverFirst string, err error) {
	server, err := scramHashes[l.mechanism].NewServer(func(name string) (scram.StoredCredentials, error) { return keys(name), nil })
	if err != nil {
		return nil, "", err
	}
	talk = server.WithNonceGenerator(func() string { return l.nonce }).NewConversation()
	serverFirst, err = talk.Step(l.clientFirst)
	return talk, serverFirst, err
}

// verify checks the client's final message against the keys of one password, and returns the
// server's final message.
func (l *scramLogin) verify(keys scram.StoredCredentials, clientFinal string) (serverFinal string, ok bool) {
	talk, _, err := l.converse(func(string) scram.StoredCredentials { return keys })
	if err != nil {
		return "", false
	}
	if serverFinal, err = talk.Step(clientFinal); err == nil && talk.Valid() {
		return serverFinal, true
	}
	return l.verifyRepeatedNonce(keys, clientFinal)
}

// verifyRepeatedNonce is verify for librdkafka before 2.6.1, whose final message has the client's
// nonce once more before the combined nonce. Kafka accepts that, but the library scram does not.
func (l *scramLogin) verifyRepeatedNonce(keys scram.StoredCredentials, clientFinal string) (serverFinal string, ok bool) {
	bare, plain := strings.CutPrefix(l.clientFirst, "n,,")
	combined, _, _ := strings.Cut(strings.TrimPrefix(l.serverFirst, "r="), ",")
	signed := "c=biws,r=" + strings.TrimSuffix(combined, l.nonce) + combined // biws is "n,," in base64
	encoded, repeated := strings.CutPrefix(clientFinal, signed+",p=")
	proof, err := base64.StdEncoding.DecodeString(encoded)
	if !plain || !repeated || err != nil || len(proof) != len(keys.StoredKey) {
		return "", false
	}
	newHash := scramHashes[l.mechanism]
	sign := func(key []byte) []byte {
		mac := hmac.New(newHash, key)
		mac.Write([]byte(bare + "," + l.serverFirst + "," + signed))
		return mac.Sum(nil)
	}
	subtle.XORBytes(proof, proof, sign(keys.StoredKey)) // proof is now the client's key
	stored := newHash()
	if stored.Write(proof); !hmac.Equal(stored.Sum(nil), keys.StoredKey) {
		return "", false
	}
	return "v=" + base64.StdEncoding.EncodeToString(sign(keys.ServerKey)), true
}

// scramKeys derives SCRAM's keys from passwords, which takes milliseconds. It derives one at a time,
// so that clients without a password can keep at most one processor busy. It remembers the keys of
// successful logins, so that those names do not wait behind such clients.
type scramKeys struct {
	deriving *web.Budget
	proven   sync.Map // scramSecret to scram.StoredCredentials
}

// scramSecret is what keys are derived from. The salt follows from the name.
type scramSecret struct{ mechanism, name, password string }

func newSCRAMKeys() *scramKeys { return &scramKeys{deriving: web.NewBudget(1)} }

// check reports whether the client's final message proves that it knows the password, and returns
// the server's final message. A failure always derives the keys, so that its duration does not
// reveal whether the name has logged in before.
func (k *scramKeys) check(ctx context.Context, l *scramLogin, password, clientFinal string) (serverFinal string, ok bool) {
	secret := scramSecret{l.mechanism, l.name, password}
	if keys, known := k.proven.Load(secret); known {
		if serverFinal, ok = l.verify(keys.(scram.StoredCredentials), clientFinal); ok {
			return serverFinal, true
		}
	}
	keys, err := k.derive(ctx, l, password)
	if err != nil {
		return "", false
	}
	if serverFinal, ok = l.verify(keys, clientFinal); ok {
		k.proven.Store(secret, keys)
	}
	return serverFinal, ok
}

func (k *scramKeys) derive(ctx context.Context, l *scramLogin, password string) (scram.StoredCredentials, error) {
	turn, err := k.deriving.Acquire(ctx, 1)
	if err != nil {
		return scram.StoredCredentials{}, err
	}
	defer k.deriving.Release(turn)
	client, err := scramHashes[l.mechanism].NewClientUnprepped(l.name, password, "") // both are ASCII
	if err != nil {
		return scram.StoredCredentials{}, err
	}
	return client.GetStoredCredentialsWithError(l.factors)
}
