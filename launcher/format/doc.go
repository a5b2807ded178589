// Package format writes values as people read them, and reads them back: times,
// plurals, errors in one line, hints on misspelt words.
package format
