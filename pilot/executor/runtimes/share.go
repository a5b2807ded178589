package runtimes

import (
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A Share is the part of a host that a worker should use. A zero field leaves the choice to the JVM, which uses all
// cores and a quarter of the memory.
type Share struct {
	Cores  int
	Memory int64 // bytes
}

// The variables from which Java reads options. Its command line overrides the first two.
const (
	toolOptions     = "JAVA_TOOL_OPTIONS" // read by every JVM
	launcherOptions = "JDK_JAVA_OPTIONS"  // read since Java 9; overrides toolOptions
	finalOptions    = "_JAVA_OPTIONS"     // read by every JVM; overrides all other options
)

// heapOptions match the options that decide the size of the heap, in the order of their priority. An initial size
// counts too, because Java refuses a smaller limit.
var heapOptions = []*lazyregexp.Regexp{
	lazyregexp.New(`(-Xmx|-XX:MaxHeapSize=)[^\s"']*`),
	lazyregexp.New(`(-XX:MaxRAM|-Xms|-XX:(Initial|Min|SoftMax)HeapSize=)[^\s"']*`),
}

// A HeapOption is an option of the user or the host that decides the size of Java's heap, instead of a [Share].
type HeapOption struct {
	Text     string // such as -Xmx64m
	Variable string // the variable that contains the option; empty if an argument does
}

// FindHeapOption returns the option in a worker's environment or arguments that decides the size of the heap.
func FindHeapOption(env, args []string) (option HeapOption, ok bool) {
	for _, pattern := range heapOptions {
		for _, variable := range []string{finalOptions, "", launcherOptions, toolOptions} {
			text := strings.Join(args, " ")
			if variable != "" {
				text, _ = lookupEnv(env, variable)
			}
			if found := pattern.FindAllString(text, -1); found != nil {
				return HeapOption{Text: found[len(found)-1], Variable: variable}, true
			}
		}
	}
	return HeapOption{}, false
}

// JavaVariables returns the variables, as K=V, that fit each JVM of a command to the share. It respects the options in
// the worker's environment and arguments, and does not change a variable that is set to the empty string.
func (s Share) JavaVariables(env, args []string) (variables []string) {
	add := func(name string, flags []string) {
		old, isSet := lookupEnv(env, name)
		if len(flags) == 0 || (isSet && old == "") {
			return
		}
		variables = append(variables, name+"="+strings.TrimSpace(strings.Join(flags, " ")+" "+old))
	}

	add(toolOptions, s.heapFlags(env, args))
	add(launcherOptions, s.processorFlags(env, args)) // early versions of Java 8 would refuse to start
	return variables
}

// heapFlags returns the options that limit the heap, or nil if the user's settings have its size.
func (s Share) heapFlags(env, args []string) []string {
	if _, isSet := FindHeapOption(env, args); isSet || s.Memory <= 0 {
		return nil
	}
	return []string{"-Xmx" + strconv.FormatInt(Heap(s.Memory)>>20, 10) + "m"}
}

// processorFlags returns the options that set the number of processors, or nil if the user's settings have it.
func (s Share) processorFlags(env, args []string) []string {
	const option = "-XX:ActiveProcessorCount="
	tool, _ := lookupEnv(env, toolOptions)
	launcher, _ := lookupEnv(env, launcherOptions)
	if s.Cores <= 0 || strings.Contains(tool+" "+launcher+" "+strings.Join(args, " "), option) {
		return nil
	}
	return []string{option + strconv.Itoa(s.Cores)}
}

func lookupEnv(env []string, name string) (value string, isSet bool) {
	for _, kv := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value, true
		}
	}
	return "", false
}
