package enter

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// A request tells the helper what to do. It is serialised as a whole, so the helper gets every field of the [Spec].
type request struct {
	Spec   Spec
	Cloned bool // the helper has been started in the new namespaces
	Locate bool // print the program's path instead of running it

	ResultDirs []string // see [process.Spec]; set only if a guard starts the helper

	argv []string // follows the serialised fields on the command line
}

// maxWord is the size of the pieces of a serialised request, in bytes. Linux limits each argument to 128 KiB.
const maxWord = 64 << 10

// args returns the helper's arguments after [Subcommand].
func (r request) args() []string {
	data, err := wire.EncodeLocal(r)
	if err != nil {
		panic(err) // unreachable: a test encodes every field
	}

	var args []string
	for word := range slices.Chunk(base64.StdEncoding.AppendEncode(nil, data), maxWord) {
		args = append(args, string(word))
	}
	return slices.Concat(args, []string{"--"}, r.argv)
}

// parse is the inverse of [request.args].
func parse(args []string) (r request, err error) {
	end := slices.Index(args, "--")
	if end < 0 || end == len(args)-1 {
		return r, errors.New("no program given")
	}

	data, err := base64.StdEncoding.DecodeString(strings.Join(args[:end], ""))
	if err == nil {
		err = wire.DecodeLocal(data, &r)
	}
	if err != nil {
		return r, fmt.Errorf("decode the helper's arguments: %w", err)
	}

	r.argv = args[end+1:]
	return r, nil
}

// environ returns the environment of the program.
func (r request) environ() []string {
	if r.Spec.Isolated() {
		return process.Unescape(os.Environ())
	}
	return os.Environ()
}

// valueOf returns the last value of the variable name in env.
func valueOf(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}
