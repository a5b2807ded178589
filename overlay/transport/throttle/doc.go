// Package throttle limits the bulk data that a process transfers, in bytes per second and in
// processor time. Control messages count towards the limits, but are never delayed.
package throttle
