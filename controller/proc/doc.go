// Package proc starts the processes of nodes, detects when they exit, and sends them signals.
//
// A process is identified by its Identity: pid, start time and boot id. A pid alone is not
// sufficient, because the system reuses it, so the identity is compared before each signal. On
// Linux the signal is sent through a pidfd, so it cannot reach another process that got the pid
// after the comparison. On other systems that race remains.
//
// Processes outlive the program that started them: each has its own session and writes to a file in
// append mode, never into a pipe. OS.Close stops watching them but does not end them.
//
// The package also manages their logs: OpenLog opens one for each process, RotateLog continues it
// in a new file, and LogReader reads the files of a process as one.
//
// Processes has two implementations, which pass the same contract test: OS, and proctest.Fake,
// whose exits are scripted by tests.
//
// Package controller/plan decides whether a node should run. Start reading at Processes.
package proc
