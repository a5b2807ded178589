// Package queuetest is the test suite for scheduler backends. Every dialect must pass it against the real
// daemons of a [testbed.Cluster]. While [github.com/zorilla-grid/zorilla/gat/gattest] checks normal
// operation, this package also checks the errors and job states that are reported for these failures:
//   - a job exceeds a limit, which one scheduler rejects and another leaves pending forever;
//   - banners surround a job ID;
//   - the status command prints garbage;
//   - the controller is down, the head node reboots, or a compute node crashes.
//
// After each test, the queue must be empty, and no host of the cluster may have a process or a file of the
// user.
//
// The tests inject faults into the whole cluster, so only one test at a time runs on each cluster.
package queuetest
