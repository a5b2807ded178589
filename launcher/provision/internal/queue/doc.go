// Package queue tracks the pilots of one site in a batch scheduler. It decides when to submit more,
// which jobs to cancel, and when to give up on the site.
//
// A pilot's own connection is authoritative, and the scheduler's status is only a hint:
//
//   - A queued job is never late, however long it waits.
//   - A job that the scheduler does not list is not considered dead.
//   - A job whose pilot is connected is alive, even if the scheduler reports that it has ended.
//   - A lost pilot is replaced only after the scheduler has had time to say why; see [Ends].
//   - After the launcher has slept, nothing is decided until the scheduler has listed the jobs again.
//
// The queue counts pilots by the workers for which they have room; see [Sizes].
//
// A [Queue] has no clock and does no I/O. Its caller reports events together with the time, and
// carries out the actions that [Queue.Next] returns.
package queue
