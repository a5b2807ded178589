// Package format turns values into text for the user, and parses the values that the user types.
//
// [Reason] makes the sentence for a code that a pilot or a pure core has reported. The other
// functions handle durations, paths, plurals, one-line errors and suggestions for misspelled words.
package format
