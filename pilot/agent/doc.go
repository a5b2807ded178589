// Package agent runs a node. It drives a [core.Node], the pure state machine that makes all
// decisions, with real time and real connections, in one select loop.
//
// Other goroutines pass inputs to the core with [Agent.Do]. After each input the core returns
// [core.Effects]. The [Agent] handles those that concern the network. It passes all of them to the
// functions registered with [Agent.Handle]: the executor on a pilot, the hub's services on a hub,
// and the job runner on a launcher. Files and output never pass through the loop; they have their
// own streams.
package agent
