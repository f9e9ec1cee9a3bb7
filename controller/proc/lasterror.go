package proc

import (
	"bytes"
	"context"
)

// LastError returns the text after "error: " if the last line of a process's log begins with that
// prefix. Otherwise it returns "".
func LastError(file string) string {
	r, err := ReadLog(file, LogOptions{Tail: 1})
	if err != nil {
		return "" // a missing log has no error
	}
	defer r.Close()
	line, err := r.Next(context.Background()) // does not wait, because the log is not followed
	said, ok := bytes.CutPrefix(bytes.TrimSpace(line), []byte("error: "))
	if err != nil || !ok {
		return ""
	}
	const most = 500
	if len(said) > most {
		said = append(bytes.ToValidUTF8(said[:most:most], nil), "…"...)
	}
	return string(said)
}
