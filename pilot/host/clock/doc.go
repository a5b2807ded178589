// Package clock tells the time that runs while a machine sleeps: leases and time
// limits go on then.
package clock
