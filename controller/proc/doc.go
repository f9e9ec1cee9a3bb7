// Package proc starts the processes of nodes, detects when they exit, and sends them signals.
//
// A process is identified by its Identity: pid, start time and boot id. A pid alone is not
// sufficient, because the system reuses it, so the identity is compared before each signal. On
// Linux 5.10 and later the signal is sent through a pidfd, so it cannot reach another process that
// got the pid after the comparison. On other systems this can still happen, and exits are polled.
//
// Processes outlive the program that started them: each has its own session and writes to a file in
// append mode, never into a pipe. OS.Close stops watching them but does not end them.
//
// The package also manages the logs of the processes. OpenLog opens a log for each process, and
// RotateLog continues the log in a new file. LogReader reads all log files of a process as if they
// were a single file.
//
// Processes has two implementations, which pass the same contract test: OS, and proctest.Fake,
// whose exits are scripted by tests.
//
// Package controller/plan decides whether a node should run. Start reading at Processes.
package proc
