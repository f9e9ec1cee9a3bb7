package member

import "syscall"

const (
	// ownFiles is the number of file descriptors reserved for the log, state files, peers, and
	// connections from the user that runs the node. Without this reserve, the node could fail to
	// open its log and exit.
	ownFiles = 384
	// webPlaces is the maximum number of HTTP connections. It is enough for as many concurrent
	// streams, publishes and reads as the HTTP server allows, and for the controller's connections
	// as well.
	webPlaces = 2048
	// kafkaPlaces is the maximum number of connections of Kafka clients.
	kafkaPlaces = 2048
)

// places divides the limit of open files among three kinds of connections, and returns how many of
// each the node may accept: clients of the text protocol, HTTP clients and Kafka clients. The
// parameter "most" is an upper limit for the clients of the text protocol.
func places(openFiles, most int) (clients, web, kafka int) {
	rest := openFiles - min(ownFiles, openFiles/2)
	web = min(webPlaces, rest/3)
	kafka = min(kafkaPlaces, rest/6)
	return min(most, rest-web-kafka), web, kafka
}

// openFilesLimit is config.OpenFiles. Importing that package would link the libraries for flags and
// settings files into every test that uses package wibertest.
func openFilesLimit() int {
	const unknown, enough = 1024, 1 << 20
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return unknown
	}
	return int(min(limit.Cur, enough))
}
