package batch

import (
	"cmp"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// The shell code at the start of every job script, and the shell functions that manage a job's temporary
// directory on a node.
var (
	//go:embed start.sh
	startText string
	//go:embed node.sh
	nodeText string
)

// The exit statuses of a script that failed before its command started.
const (
	exitNodes     = 117 // the job's other nodes cannot be reached
	exitDir       = 118 // the working directory does not exist
	exitFile      = 119 // a file could not be unpacked
	exitNoScratch = 120 // no usable directory for the files
)

// exitReasons maps the exit statuses of a job script that failed before its command started to messages
// for the user. A message becomes part of a job's Reason, which is a single line, so it has no separate
// hint.
var exitReasons = map[int]string{
	exitNodes:     "ssh between the job's nodes needs a password, so its files can reach them only with --set shared=DIR or --set shape=array",
	exitDir:       "the job's working directory does not exist on the node",
	exitFile:      "the node cannot unpack the job's files: its disk is full, or it lacks gzip or a base64 decoder (base64, openssl, perl or python3)",
	exitNoScratch: "the node has no directory for the job's files: none of $TMPDIR, /local, /scratch, /var/tmp, /tmp and /dev/shm is writable, has free space and allows programs to run",
}

// spareKiB is the free space that a directory must have in addition to the size of the job's files.
const spareKiB = 32 << 10

// Script returns the script for one job on one node, for middleware that submits it by other
// means than a command. The dialect needs only Env and Variables.
func (d *Dialect) Script(spec gat.JobSpec) string {
	return d.script(oneJob(spec), func(data []byte) []byte { return encoded(compress(data)) })
}

// ShortScript is [Dialect.Script] for people to read: it leaves the files out.
func (d *Dialect) ShortScript(spec gat.JobSpec) string { return d.script(oneJob(spec), shorten) }

func oneJob(spec gat.JobSpec) *Job {
	spec.Resources.Shape = gat.Single
	return &Job{Spec: spec, Count: 1}
}

// script renders a job's script.
func (d *Dialect) script(j *Job, pack packer) string {
	var b strings.Builder
	b.WriteString("#!/bin/sh\n")
	if d.Directives != nil {
		for _, line := range d.Directives(j) {
			b.WriteString(line + "\n")
		}
	}

	// The script is one compound command, so the shell reads all of it before it runs anything. This is
	// needed because some schedulers pass the script on the shell's standard input.
	b.WriteString("{\n" + startText + d.Env(j) + requestedDefaults(j.Spec.Resources))
	if j.Spec.Resources.Shape == gat.Multi && !d.RunsOnEachNode {
		b.WriteString("gat_node() { cat <<'GAT_NODE'\n{\n" + startText + d.Env(j) + requestedDefaults(j.Spec.Resources))
		d.node(&b, j.Spec, pack)
		b.WriteString("}\nGAT_NODE\n}\n")
		b.WriteString(d.Spread(j))
		b.WriteString("exit \"$gat_s\"\n}\n")
		return b.String()
	}

	d.node(&b, j.Spec, pack)
	b.WriteString("}\n")
	return b.String()
}

// requestedDefaults returns shell code that sets GAT_LEFT, GAT_CORES and GAT_MEMORY to the requested values if the
// scheduler does not report the granted ones. A scheduler never grants less than was requested.
func requestedDefaults(r gat.Resources) string {
	var b strings.Builder
	set := func(name string, value int64) {
		if value > 0 {
			fmt.Fprintf(&b, "[ -n \"$%[1]s\" ] || { %[1]s=%[2]d; export %[1]s; }\n", name, value)
		}
	}
	set("GAT_LEFT", Seconds(cmp.Or(r.MinWalltime, r.Walltime)))
	set("GAT_CORES", int64(r.Cores))
	set("GAT_MEMORY", r.Memory)
	return b.String()
}

// node writes the part of the job script that runs on a compute node: it unpacks the job's files and runs
// the command.
func (d *Dialect) node(b *strings.Builder, spec gat.JobSpec, pack packer) {
	b.WriteString(gat.EnterScript + gat.ScratchScript + gat.RemoveScript)
	b.WriteString(nodeText)

	out := "/dev/null"
	if spec.Stderr != "" {
		out = spec.Stderr
	}
	fmt.Fprintf(b, "gat_out=%s\n(umask 077; : >>\"$gat_out\") 2>/dev/null || gat_out=/dev/null\n", Quote(out))

	in := "/dev/null"
	if len(spec.Files) > 0 || len(spec.Stdin) > 0 {
		writeFiles(b, spec, pack)
		if len(spec.Stdin) > 0 {
			in = `"$gat_dir/.stdin"`
		}
	}

	env := exports(b, spec.Env)
	if spec.Dir != "" {
		dir := spec.Dir
		if !strings.HasPrefix(dir, "/") {
			dir = "./" + dir // so that cd neither reads an option nor searches CDPATH
		}
		fmt.Fprintf(b, "cd %s >/dev/null 2>&1 || gat_fail %d\n", Quote(dir), exitDir)
	}

	b.WriteString(d.Variables.inside())
	fmt.Fprintf(b, "exec <%s >>\"$gat_out\" 2>&1\n", in)

	run := "exec"
	switch {
	case len(spec.Files) > 0:
		b.WriteString("PATH=$gat_path rm -f \"$gat_dir/.stdin\"\n")
		run = "gat_run"
	case len(spec.Stdin) > 0:
		b.WriteString("PATH=$gat_path rm -f \"$gat_dir/.stdin\"\nPATH=$gat_path rmdir \"$gat_dir\"\n")
	}
	fmt.Fprintf(b, "%s %s\n", run, command(spec.Argv, env))
}

// writeFiles writes the code that creates the private directory and unpacks the job's files and input into
// it.
func writeFiles(b *strings.Builder, spec gat.JobSpec, pack packer) {
	need := len(spec.Stdin)
	for _, f := range spec.Files {
		need += len(f.Data)
	}
	kib := need>>10 + 64
	if len(spec.Files) > 0 {
		kib += spareKiB
	}

	fmt.Fprintf(b, `for gat_p in ${TMPDIR:+"$TMPDIR"} /local ${USER:+"/scratch/$USER"} /var/tmp /tmp /dev/shm; do
	gat_dir=
	gat_try "$gat_p" %d && break
	gat_dir=
done
[ -n "$gat_dir" ] || exit %d
`, kib, exitNoScratch)
	if len(spec.Files) > 0 {
		fmt.Fprintf(b, "gat_enter \"$gat_dir\" || gat_fail %d\n", exitNoScratch)
	}

	put := func(name string, mode uint32, data []byte) {
		fmt.Fprintf(b, "gat_put %s %o %d <<'GAT_END' || gat_fail %d\n%sGAT_END\n", name, mode, len(data), exitFile, pack(data))
	}
	for _, f := range spec.Files {
		put(f.Name, uint32(f.Mode.Perm())&0o700, f.Data)
	}
	if len(spec.Stdin) > 0 {
		put(".stdin", 0o600, spec.Stdin)
	}
}

var (
	identifier        = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)
	reservedVariables = []string{"UID", "EUID", "PPID", "GID", "BASHOPTS", "SHELLOPTS", "BASH_VERSINFO", "IFS", "OPTIND", "_"}
)

// exports writes export statements for the variables that sh can export, and returns the other variables.
func exports(b *strings.Builder, env []string) []string {
	var rest []string
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		if !identifier.MatchString(name) || strings.HasPrefix(name, "gat_") || slices.Contains(reservedVariables, name) {
			rest = append(rest, kv)
			continue
		}
		fmt.Fprintf(b, "%s=%s; export %s\n", name, Quote(value), name)
	}
	return rest
}

// command returns the quoted command line that follows exec. It passes env through env(1).
func command(argv, env []string) string {
	if len(env) == 0 {
		return quoteAll(argv)
	}
	w := "env -- " + quoteAll(env) + " "
	if strings.Contains(argv[0], "=") { // env(1) would mistake the program's name for a variable assignment
		w += `sh -c 'exec "$@"' sh `
	}
	return w + quoteAll(argv)
}
