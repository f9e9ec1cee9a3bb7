// Package wire encodes and decodes the text protocol of a node's client port. It opens no
// socket and starts no goroutine.
//
// A node reads requests with Reader and writes replies with the Append functions. A client
// writes requests with AppendRequest and reads replies with ReplyReader. Requests are read
// strictly: for an unknown, repeated or malformed option, Reader returns the *Error to reply
// with. Replies are read leniently: fields that later versions add are skipped.
//
// Messages and receipts also have a JSON form, for HTTP and the command line. AppendJSON writes
// that form, and ParseMessage reads a message back from it without loss.
//
// Invariants, each with a test of the same name:
//
//	RoundTrip:   Reader reads what AppendRequest writes, and ReplyReader reads what the
//	             other Append functions write.
//	KeepsFrame:  after an invalid request, Reader continues exactly at the start of the
//	             next request, unless the error has Close set.
//	Bounded:     a reader allocates memory for the bytes that it has received, not for
//	             the length that the sender announces, and only up to its limits.
//
// The execution of requests is in topics and topics/server, and retries are in
// topics/client. The protocol is documented in docs/protocol.md. Start reading at Reader.Next.
package wire
