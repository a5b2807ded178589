// Package receipt tells the administrator of a machine what a run did there: its
// logins, commands and jobs, the cores it took, and whether everything that it made
// is gone. It reads the run's record ([record.History]) and asks no site.
package receipt
