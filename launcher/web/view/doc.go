// Package view summarizes runs for the web page and the HTML report.
//
// A [Run] reads the events of one run into memory, at about 100 bytes for each task. For a sweep, that is its
// newest run, whichever was named, and the earlier results come from the output directory. While the run has a
// launcher, it also uses the control API for the things that are not recorded: running tasks, their
// output, and transfers in progress.
//
//	events.jsonl ──► [Run.Update] ──► tasks, worker spans, pilots, warnings
//	control API  ──►      │
//	                      ▼
//	[Run.Overview]  [Run.Network]  [Run.Timeline]  [Run.Tasks]  [Run.Results]  [Run.Efficiency]
//
// Each view is aggregated, so its size does not grow with the number of tasks. The JSON forms of the views
// are the API of the page. Times in them are seconds since the start of the run, unless they have the type
// [time.Time]. In a run that is not a sweep, each worker counts as a task whose number is its rank.
//
// All text in a view may come from another machine. It is shortened, but not escaped.
package view
