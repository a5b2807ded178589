// Package receipt reports to the administrator of a machine what a run did there: its logins,
// commands and jobs, the cores that it used, and whether everything that it created is gone.
// It reads only the run's record ([record.History]), and contacts no site.
package receipt
