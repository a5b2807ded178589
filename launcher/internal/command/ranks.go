package command

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// An MPILaunch is what a call of mpirun or mpiexec asks for.
type MPILaunch struct {
	Starter string // the name of the program, such as "mpiexec"
	Ranks   int    // the total number of processes; 0 if the call does not state it
	Hosts   bool   // an option such as --host or --hostfile selects the hosts
	// Computed is set if the call has a number of processes that only the shell knows.
	Computed bool
}

// MPILaunch returns the call of mpirun with the most processes in the command, its shell command line or
// its shell scripts. It returns the zero value if no call states a number of processes.
func (c *Command) MPILaunch() MPILaunch {
	var largest MPILaunch
	for _, launch := range c.Calls().Unconditional().MPILaunches() {
		if launch.Ranks > largest.Ranks {
			largest = launch
		}
	}
	return largest
}

// MPILaunches returns the calls of mpirun, except those without a program, such as mpirun --version.
func (calls Calls) MPILaunches() (launches []MPILaunch) {
	for _, call := range calls {
		programs := call.Programs()
		i := slices.IndexFunc(programs, func(program string) bool { return slices.Contains(mpiStarters, filepath.Base(program)) })
		if i < 0 {
			continue
		}
		words := call.Words[slices.Index(call.Words, programs[i]):]
		if slices.ContainsFunc(words[1:], func(word string) bool { return !strings.HasPrefix(word, "-") }) {
			launches = append(launches, ParseMPILaunch(words))
		}
	}
	return launches
}

// Options of mpirun and mpiexec in Open MPI, MPICH and Intel MPI, without their leading dashes.
var (
	mpiCountOptions = strings.Fields("np n c")
	mpiHostOptions  = strings.Fields("H host hosts hostlist hostfile default-hostfile machinefile machine f rankfile rf")

	// mpiValueOptions are the other options that take one value. An option in none of the lists is assumed
	// to take no value.
	mpiValueOptions = strings.Fields(`x N npernode npersocket ppn perhost grr map-by rank-by bind-to binding membind
		cpu-set cpu-list cpus-per-proc cpus-per-rank slot-list ppr wd wdir gwdir path gpath prefix tmpdir umask gumask
		output output-filename outfile errfile outfile-pattern errfile-pattern prepend-pattern xml-file xterm
		stdin s timeout am tune report-pid report-uri ompi-server max-restarts preload-files launch-agent
		display runtime-options personality with-ft stream-buffering forward-signals
		envlist genvlist envexcl genvexcl launcher launcher-exec bootstrap bootstrap-exec bootstrap-exec-args
		rmk iface localhost demux topolib nameserver usize arch soft file gtool gpus-per-proc`)
	// mpiPairOptions are the options that take two arguments, a name and a value.
	mpiPairOptions = strings.Fields("mca gmca pmixmca gpmixmca prtemca omca gomca env genv")
)

// ParseMPILaunch interprets a command line that starts with mpirun or mpiexec. Only options before the
// program count. If colons separate several programs, their processes are added up.
func ParseMPILaunch(call []string) MPILaunch {
	launch := MPILaunch{Starter: filepath.Base(call[0])}
	total := 0
	for args := call[1:]; len(args) > 0; {
		end := slices.Index(args, ":")
		if end < 0 {
			end = len(args)
		}
		ranks := launch.readOptions(args[:end])
		if ranks == 0 {
			return launch
		}
		total += ranks
		args = args[min(end+1, len(args)):]
	}
	launch.Ranks = total
	return launch
}

// readOptions records the options for one program of mpirun. It returns the number of its processes, or 0.
func (launch *MPILaunch) readOptions(args []string) (ranks int) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") && args[0] != "--" {
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[0], "-"), "=")
		args = args[1:]
		isCount := slices.Contains(mpiCountOptions, name)
		isHost := slices.Contains(mpiHostOptions, name)
		isPair := slices.Contains(mpiPairOptions, name)
		takesValue := isCount || isHost || isPair || slices.Contains(mpiValueOptions, name)
		if takesValue && !hasValue && len(args) > 0 {
			value = args[0]
			args = args[1:]
		}
		if isPair && !strings.Contains(value, "=") && len(args) > 0 { // MPICH also accepts -env NAME=VALUE
			args = args[1:]
		}
		launch.Hosts = launch.Hosts || isHost
		if isCount {
			n, err := strconv.ParseUint(value, 10, 24)
			if err != nil {
				launch.Computed = value == ""
				return 0 // treat an invalid count as unknown; mpirun reports it
			}
			ranks = int(n)
		}
	}
	return ranks
}
