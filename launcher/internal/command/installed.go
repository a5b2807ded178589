package command

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// NamesOnPath returns the distinct names of the programs that the calls may look up on the PATH. It omits the standard
// utilities, which every host has.
func (calls Calls) NamesOnPath() (names []string) {
	seen := make(map[string]bool)
	for _, call := range calls {
		for _, word := range call.started() {
			isName := word != "" && filepath.Base(word) == word
			if isName && !seen[word] && !isStandard(word) {
				names = append(names, word)
			}
			seen[word] = true
		}
	}
	return names
}

// started returns the call's program, and the words that its wrappers may start. A word after an option may be the
// value of that option, so the search continues behind it.
func (c *Call) started() (words []string) {
	for i, word := range c.Words {
		if i > 0 && (word == "" || notProgram.MatchString(word)) {
			continue
		}
		words = append(words, word)

		mayBeValue := i > 0 && strings.HasPrefix(c.Words[i-1], "-")
		startsAnother := isWrapper(filepath.Base(word)) || IsEnvironmentTool(word)
		if !mayBeValue && !startsAnother {
			break
		}
	}
	return words
}

// standardWrappers are the wrappers that every host has.
var standardWrappers = strings.Fields("command env exec nice nohup timeout xargs")

func isStandard(name string) bool {
	return slices.Contains(utilities, name) || slices.Contains(standardWrappers, name)
}

// PassesOnFailures reports whether the named program usually fails only because a program that it has started does.
func PassesOnFailures(name string) bool {
	return isWrapper(name) || slices.Contains([]string{"make", "gmake", "ninja"}, name)
}

// boundToHost matches the programs whose copies would be useless or misleading on another host.
var boundToHost = lazyregexp.New(`^(?:` +
	// Interpreters, besides those of IsInterpreter, and their tools. They need their language's library.
	`[gmn]?awk|original-awk|busybox|[mr]?[kb]a?sh|pwsh|nodejs|luajit.*|(python|pypy|perl|php|octave|gnuplot)[-0-9].*|wish[0-9.]*|expect|` +
	`guile-.*|r|erl|escript|sbcl|clisp|swipl|ocaml.*|ghci?(-.*)?|mono.*|dotnet|java[cp]?|jar|jshell|` +
	`bsd-csh|yash|ksh93|raku(do)?|qjs|gjs|js[0-9]+|gforth.*|(chez|mit-)?scheme.*|csi|gst|ecl|gprolog|gp(-[0-9.]+)?|yorick|regina|` +
	// Compilers and the build tools that need their installation.
	`(.*-)?(cc|c\+\+|cpp|gcc|g\+\+|gfortran|f77|f95|clang|clang\+\+|flang)(-[0-9.]+)?|c[89]9|go|cargo|rustc|cmake|ctest|bazel|` +
	// Logins.
	`(gsi)?(ssh.*|scp|sftp)|autossh|mosh.*|rsh|rcp|rlogin|telnet|login|su|sudo.*|doas|pkexec|runuser|newgrp|passwd|` +
	`k(init|list|destroy|su|passwd|switch|renew|5start)(\..*)?|aklog|(voms|grid)-proxy-.*|myproxy-.*|globus.*|` +
	// Slurm, Grid Engine and PBS, LSF, and other schedulers.
	`s(acct|acctmgr|alloc|attach|batch|bcast|cancel|control|crontab|diag|info|prio|queue|report|run|share|stat|trigger|view)|slurm.*|(un|re)?munge|` +
	`q(acct|alter|conf|del|hold|host|login|make|mgr|mod|move|quota|rerun|resub|rls|rsh|select|sh|sig|stat|sub)|pbs.*|sge_.*|` +
	`b(acct|hist|hosts|jobs|kill|launch|mod|peek|queues|resume|stop|sub)|lsrun|jsrun|aprun|condor_.*|flux|oar(sub|stat|del|sh)|at|batch|crontab|` +
	// MPI.
	`mpi(run|exec|cc|CC|cxx|c\+\+|f77|f90|fort|chversion|vars)([._-].*)?|orte.*|ompi[-_].*|opal_.*|prte.*|prun|pmix_.*|hydra_.*|osh(run|cc)|shmemrun|ucx_.*|` +
	// GPUs.
	`nvidia-.*|nv(cc|prof|top|link|disasm)|cuda-.*|cuobjdump|ptxas|nsys|ncu|dcgmi|compute-sanitizer|roc(m|prof).*|amd-smi|hip(cc|config)|clinfo|vulkaninfo|glxinfo|radeontop|xpu-smi|intel_gpu_.*|` +
	// Containers, and the administration of the host. Scripts test for the latter to recognize the system.
	`apptainer|singularity|docker.*|podman|enroot|apt(-.*)?|dpkg(-.*)?|rpm|dnf|yum|zypper|pacman|snap|systemctl|systemd-.*|journalctl|u?mount|ldconfig|getent|locale)$`)

// IsBoundToHost reports whether the named program works only as a part of its host's installation. Such a program is
// sent only if the user asks for it.
func IsBoundToHost(name string) bool {
	return IsInterpreter(name) || IsEnvironmentTool(name) || boundToHost.MatchString(name)
}
