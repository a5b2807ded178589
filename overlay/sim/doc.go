// Package sim is a simulation kernel. It has a virtual clock with an event heap ([Kernel]) and
// models of network paths ([Network], [Lane], [Queue]). It knows no protocol.
//
// The same seed gives the same [Kernel.Digest], bit for bit, if the simulated code follows three
// rules. It takes random numbers only from [Kernel.Rand]. It reads the time only from [Kernel.Now].
// Its behaviour does not depend on the iteration order of a map.
//
// A Kernel is not safe for concurrent use.
package sim
