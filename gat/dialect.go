package gat

// CustomDialect describes a scheduler that has no built-in dialect. Submit, Status and Cancel are sh
// command lines with placeholders in braces:
//
//	{script}    a file with the job's script, removed after Submit; without this
//	            placeholder the script is on standard input
//	{ids}       job identifiers separated by spaces; {ids_comma} uses commas
//	{user}      the user's name on the host
//	{name} {count} {nodes} {cores} {gpus} {queue} {account} {constraint}
//	{walltime_s} {walltime_m} {walltime_hm} {walltime_hms}
//	{memory_kb} {memory_mb} {memory_gb}
//	{native}    the user's own flags
//
// A placeholder without a value expands to nothing. The form {queue:-q %s} expands to the text after the
// colon with the value inserted, or to nothing if there is no value. {count:...} expands to nothing for a
// single job.
//
// Values may contain only letters, digits and _.,:/@=+*-, so that they need no quoting anywhere in a line.
// Other values are rejected. Do not put {script}, {user} or {native} inside single quotes.
//
// Submit may put the script where other users can list it. The sites of a custom dialect therefore always
// have [Kind] PublicScripts.
type CustomDialect struct {
	Name   string // name of the dialect; the first part of its URL schemes
	Submit string
	Status string
	Cancel string

	// ID is a regular expression that finds the job identifier in the output of Submit. The identifier is
	// the first group, or the whole match if there is no group.
	ID string

	// Job is a regular expression that parses one line of the output of Status. It has the named groups id
	// and state, and optionally reason, exit and name. Lines that do not match are skipped, but at least
	// one line must match unless the output is empty.
	Job string

	// States maps the scheduler's names of job states to unknown, queued, held, running, done, failed or
	// cancelled.
	States map[string]string

	// Array is set if Submit creates an array of {count} jobs. Task is the format of their identifiers, by
	// default "{id}[{index}]". {index} counts from 1, and {index0} counts from 0.
	Array bool
	Task  string

	// Directives are inserted after the first line of the job script. A directive is omitted if one of its
	// placeholders has no value.
	Directives []string

	// Env defines the job's variables GAT_JOB, GAT_CORES, GAT_MEMORY, GAT_GPUS and GAT_LEFT. Each value is
	// expanded by sh between double quotes.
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
