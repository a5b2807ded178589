package gat

// CustomDialect describes a queueing system in texts, for those that have no dialect
// of their own. Submit, Status and Cancel are lines of sh with placeholders in braces:
//
//	{script}    a file with the job's script, gone after Submit; without it the
//	            script is on standard input
//	{ids}       identifiers with spaces between, {ids_comma} with commas
//	{user}      the user's name at the host
//	{name} {count} {nodes} {cores} {gpus} {queue} {account} {constraint}
//	{walltime_s} {walltime_m} {walltime_hm} {walltime_hms}
//	{memory_kb} {memory_mb} {memory_gb}
//	{native}    the user's own flags
//
// A placeholder whose value is not given is empty; {queue:-q %s} is the text after the
// colon with the value in it, or nothing without a value; {count:...} is nothing for
// one job. Values hold letters,
// digits and _.,:/@=+*- only, so that they mean the same wherever they stand in a
// line; others are refused. Put {script}, {user} and {native} outside of single
// quotes.
type CustomDialect struct {
	Name   string // of the dialect; begins the URLs' scheme
	Submit string
	Status string
	Cancel string

	// ID finds an identifier in what Submit prints: its first group, or all of it.
	ID string

	// Job finds a job in a line of what Status prints, by groups called id, state,
	// and perhaps reason, exit and name. Lines it does not match are skipped, but
	// some line must match if there are any.
	Job string

	// States translates states to unknown, queued, held, running, done, failed and
	// cancelled.
	States map[string]string

	// Array says that Submit makes an array of {count} jobs. Task is the form of
	// their identifiers, "{id}[{index}]" when empty, with indexes from 1, or
	// from 0 where it has {index0}.
	Array bool
	Task  string

	// Directives are lines of the script below the first. One with a placeholder whose
	// value is not given is left out.
	Directives []string

	// Env is sh between double quotes for the variables that a job finds: GAT_JOB,
	// GAT_CORES, GAT_MEMORY, GAT_GPUS, GAT_LEFT.
	Env map[string]string
}

// A DialectError reports a mistake in one field of a [CustomDialect].
type DialectError struct {
	Key string // the name of the field in lower case
	Err error
}

func (e *DialectError) Error() string { return e.Key + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *DialectError) Unwrap() error { return e.Err }
