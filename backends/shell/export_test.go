package shell

import "io"

// AwaitFrame is awaitFrame, for the fuzzer.
func AwaitFrame(r io.Reader, n string) (string, io.Reader, error) {
	word, rest, _, err := awaitFrame(r, nonce(n))
	return word, rest, err
}

// The errors of AwaitFrame.
var (
	ErrNoise    = errNoise
	ErrNoFrame  = errNoFrame
	ErrBadFrame = errBadFrame
)

// MaxNoise is the maximum number of bytes before a frame.
const MaxNoise = maxNoise
