package runtimes

import (
	"slices"
	"strconv"
	"strings"
)

// A Share is the part of a host that a worker should use. A zero field leaves the choice to the JVM, which uses all
// cores and a quarter of the memory.
type Share struct {
	Cores  int
	Memory int64 // bytes
}

// The variables from which Java reads options. Its command line overrides both.
const (
	toolOptions     = "JAVA_TOOL_OPTIONS" // read by every JVM
	launcherOptions = "JDK_JAVA_OPTIONS"  // read since Java 9; overrides toolOptions
)

// JavaVariables returns the variables, as K=V, that fit each JVM of a command to the share. It respects the options in
// the worker's environment and arguments, and does not change a variable that is set to the empty string.
func (s Share) JavaVariables(env, args []string) (variables []string) {
	settings := append(javaSettings(env), args...)
	add := func(name string, flags []string) {
		old, isSet := lookupEnv(env, name)
		if len(flags) == 0 || isSet && old == "" {
			return
		}
		variables = append(variables, name+"="+strings.TrimSpace(strings.Join(flags, " ")+" "+old))
	}

	add(toolOptions, s.heapFlags(settings))
	add(launcherOptions, s.processorFlags(settings)) // early versions of Java 8 would refuse to start
	return variables
}

// heapFlags returns the options that limit the heap, or nil if the user's settings have its size. An initial size
// counts too, because Java refuses a smaller limit.
func (s Share) heapFlags(settings []string) []string {
	if s.Memory <= 0 || mentions(settings, "-Xmx", "-Xms", "HeapSize=", "-XX:MaxRAM") {
		return nil
	}
	return []string{"-Xmx" + strconv.FormatInt(Heap(s.Memory)>>20, 10) + "m"}
}

// processorFlags returns the options that set the number of processors, or nil if the user's settings have it.
func (s Share) processorFlags(settings []string) []string {
	const option = "-XX:ActiveProcessorCount="
	if s.Cores <= 0 || mentions(settings, option) {
		return nil
	}
	return []string{option + strconv.Itoa(s.Cores)}
}

// javaSettings returns the values of the variables in env from which Java reads options.
func javaSettings(env []string) []string {
	tool, _ := lookupEnv(env, toolOptions)
	launcher, _ := lookupEnv(env, launcherOptions)
	return []string{tool, launcher}
}

// mentions reports whether one of the texts contains one of the options.
func mentions(texts []string, options ...string) bool {
	all := strings.Join(texts, " ")
	return slices.ContainsFunc(options, func(option string) bool { return strings.Contains(all, option) })
}

func lookupEnv(env []string, name string) (value string, isSet bool) {
	for _, kv := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value, true
		}
	}
	return "", false
}
