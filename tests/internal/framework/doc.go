// Package framework runs the systems that this module's suites test: one standalone member, a
// cluster of three, the split system, and real etcd as the oracle. Each runs as processes behind
// the Cluster type, so one suite runs on all of them, and a failure on etcd shows that the suite
// itself is wrong.
//
// The package knows how to start each system, where clients connect and when it is ready. It is
// independent of what a suite tests. It guarantees that:
//
//   - every process it starts has exited when the test ends, and is signaled only by its own PID;
//   - processes listen on free ports of 127.0.0.1 and store data in the test's directory;
//   - a Cluster is ready when it is returned;
//   - process output is printed if the test fails.
//
// The caller's TestMain must call Main, which finds or builds the programs.
package framework
