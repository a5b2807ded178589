// Package grow follows a launcher's grow order while the launcher is away: a hub then
// submits jobs to its site's scheduler, looks at them and cancels those that nobody
// needs any more. While the hub manages a sweep, its mandate says how many it may submit.
//
// A [Growth] is pure: it is told what is the case ([View]) and says which command to run
// next. Package pilot runs the commands.
package grow
