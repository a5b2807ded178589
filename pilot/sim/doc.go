// Package sim simulates whole sessions in memory: a launcher, hubs and pilots at several sites, and jobs
// of several primaries. Simple stubs stand in for worker processes, files and outputs. The simulator
// injects faults and checks invariants.
//
//	launcher ── hub ── pilots of site 0          a layout lists the machines at each site,
//	         ├─ hub ── pilots of site 1          their round-trip times and their reachability
//	         └─ hub ── hub ── pilots of a site behind another
//
// The nodes run the same code as the agent, not a model of it. Only their environment is simulated. The
// checkers observe the nodes from outside, through the requests that the stubs receive, and never rely on
// a node to judge its own correctness.
//
// A link is either a connection or is relayed through hubs over other connections, following the nodes'
// own routes. Links preserve order, have bounded queues, and lose the messages in flight when they break.
// When a machine is gone, its peers detect the end of their links only after a delay. With noise, single
// messages are also lost, duplicated and delayed. No real link does that, but the protocols must tolerate
// it. Each machine's clock has its own origin and speed, and a machine may be paused.
//
// There are two main entry points. [Run] is one randomized simulation in three phases: a period of jobs
// and faults, a period in which all jobs must end, and the end of the session, after which nothing may be
// left running. A [Scenario] is a scripted simulation with expectations, and some are built in. The same
// [Config], or the same scenario, always gives the same digest. In a [Session] the caller supplies the
// workers' program.
//
// Bulk data never enters a node's core and is not simulated here. The subpackage swarmsim models bandwidth
// and runs the file distribution code on that model.
package sim
