// Package migrate reads what earlier releases have stored, and returns it in the present format. No other package
// knows an earlier format.
//
// A migration only reads. It therefore works in an archive, in the directory of another user, and beside a launcher
// of the earlier release. The next writer stores the present format.
//
// The types in this package are frozen copies of the earlier ones, so the package imports none of its callers. If
// earlier data lacks something that the present format needs, the migration returns an error with the reason. It
// never guesses.
package migrate
