package wire

import (
	"strings"
)

// WorkerOptions are the settings of a job that concern each of its workers. The launcher's job
// specification and [Program] both embed this struct, and the launcher copies it as a whole. A new
// setting therefore needs only a field here, a flag, and its effect in the executor.
//
// The CBOR keys share their numbers with those of Program. New fields take numbers from 100.
type WorkerOptions struct {
	// Env lists environment variables as K=V.
	Env []string `cbor:"2,keyasint,omitempty" json:"env,omitempty"`
	// JVM lists options for the java command.
	JVM []string `cbor:"5,keyasint,omitempty" json:"jvm,omitempty"`

	// MaxMemory is the upper bound of a range that starts at the worker's memory, or zero. See [Exit.Deferred].
	MaxMemory int64 `cbor:"120,keyasint,omitempty" json:"max_memory,omitempty"`

	// Outputs are globs of the result files. Without any, all new and changed files are results.
	Outputs []string `cbor:"9,keyasint,omitempty" json:"outputs,omitempty"`
	// Live are globs of files that are sent to the launcher while the program writes them.
	Live []string `cbor:"40,keyasint,omitempty" json:"live,omitempty"`
	// Checkpoint are globs of the files in which the program saves its state. They are restored
	// when a worker starts again.
	Checkpoint []string `cbor:"41,keyasint,omitempty" json:"checkpoint,omitempty"`

	// Sandbox confines each worker to its own files, and to the network of its job.
	Sandbox bool `cbor:"100,keyasint,omitempty" json:"sandbox,omitempty"`
	// AllowNetwork lets a sandboxed worker reach all hosts that its own host can reach.
	AllowNetwork bool `cbor:"101,keyasint,omitempty" json:"allow_network,omitempty"`
	// AllowShell lets "zorilla shell" run commands in the sandbox of a worker.
	AllowShell bool `cbor:"104,keyasint,omitempty" json:"allow_shell,omitempty"`
	// Binds lists paths of the worker's host or directory that are visible in a sandbox or an image, in the form that
	// [ParseBind] accepts.
	Binds []string `cbor:"102,keyasint,omitempty" json:"binds,omitempty"`
	// Entrypoint replaces the entry point of a container image, unless it is empty. As in Docker's API, a list of one
	// empty string removes the entry point.
	Entrypoint []string `cbor:"110,keyasint,omitempty" json:"entrypoint,omitempty"`
}

// Deferred reports whether a task with this exit is left to a later job, which has more memory. Such an exit is
// no failure of this job. A pilot therefore reports it with status 0, and only Exit.Why tells it from a success.
func (e Exit) Deferred(memory, maxMemory int64) bool {
	return e.Why.Code == ReasonOverMemory && memory < maxMemory
}

// textSize returns the bytes of text that count towards [MaxProgram].
func (o *WorkerOptions) textSize() int {
	return textSize(o.Env, o.JVM, o.Outputs, o.Live, o.Checkpoint, o.Binds, o.Entrypoint)
}

func textSize(lists ...[]string) (total int) {
	for _, list := range lists {
		for _, s := range list {
			total += len(s)
		}
	}
	return total
}

// validate reports the first field that is out of its limits.
func (o *WorkerOptions) validate() error {
	for _, s := range o.Env {
		if strings.IndexByte(s, '=') <= 0 {
			return invalidf("environment variable %.64q does not have the form NAME=VALUE", s)
		}
	}

	for _, text := range o.Binds {
		if _, err := ParseBind(text); err != nil {
			return invalidf("bind %.64q: %v", text, err)
		}
	}

	return firstError(
		checkList("binds", o.Binds, MaxBinds, 2*MaxPath),
		checkList("entry point", ExpandDirMarks("", o.Entrypoint), MaxArgs, MaxText),
		checkList("environment", o.Env, MaxArgs, MaxText),
		checkList("JVM options", ExpandDirMarks("", o.JVM), MaxArgs, MaxText),
		checkList("outputs", o.Outputs, MaxOutputs, MaxPath),
		checkList("live files", o.Live, MaxOutputs, MaxPath),
		checkList("checkpoints", o.Checkpoint, MaxOutputs, MaxPath))
}
