package proc

import (
	"bytes"
	"os"
	"strconv"
)

// Traced reports whether a debugger is attached to the process.
func (id Identity) Traced() bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(id.PID) + "/status")
	_, tracer, found := bytes.Cut(status, []byte("\nTracerPid:\t"))
	return found && !bytes.HasPrefix(tracer, []byte("0")) && is(id) == nil
}
