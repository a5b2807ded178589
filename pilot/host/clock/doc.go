// Package clock provides a clock that keeps running while the machine is suspended, as leases and time
// limits require.
package clock
