// Package load tells how much of a host is used by others than us, so that a pilot on
// somebody's workstation takes only what nobody uses.
//
// [Meter] is the pure part: it makes of samples of processor time how many cores others use, and
// is slow enough for a machine's own short noise not to matter. [Look] takes a sample on
// this host. What pilots and their workers use, of this session or another one of the
// same user, is ours.
package load
