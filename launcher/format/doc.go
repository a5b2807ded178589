// Package format turns values into text for the user, and parses the values that the user types.
//
// [Reason] returns the message for a reason code that a pilot or a state machine has reported. The other
// functions handle durations, paths, plurals, one-line errors and suggestions for misspelled words.
package format
