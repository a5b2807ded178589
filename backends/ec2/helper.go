package ec2

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/shell"
)

// maxHelperMessage is the number of bytes that are retained from the end of a helper's standard error.
const maxHelperMessage = 2 << 10

// A HelperLog collects the standard error of credential helpers, which are the programs that a profile names with
// credential_process. It is safe for concurrent use.
type HelperLog struct {
	File *os.File // the helpers' standard error; closing it ends the log

	mu       sync.Mutex
	marker   string      // written after a helper has exited, to find the end of its message
	messages chan string // the text before each marker
}

// NewHelperLog returns an empty log.
func NewHelperLog() (*HelperLog, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	l := &HelperLog{File: w, marker: rand.Text(), messages: make(chan string)}
	go l.collect(r) // ends when File is closed
	return l, nil
}

func (l *HelperLog) collect(r io.ReadCloser) {
	defer close(l.messages)
	defer r.Close()

	var text []byte
	in := bufio.NewReader(r)
	for {
		c, err := in.ReadByte()
		if err != nil {
			return
		}

		text = append(text[max(0, len(text)-maxHelperMessage):], c)
		if message, ok := bytes.CutSuffix(text, []byte(l.marker)); ok {
			l.messages <- string(message)
			text = nil
		}
	}
}

// Explain returns the error for a helper that has failed with err, together with its message. A nil log has no message.
//
// The result omits the text of err, which may quote the helper's standard output, and so its secret key.
func (l *HelperLog) Explain(err error) error {
	failure := "printed no valid credentials"
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		failure = fmt.Sprintf("failed with %v", exit)
		if !exit.Exited() {
			failure = "did not finish in time"
		}
	}

	message := strings.Join(shell.Lines(l.take()), "; ")
	return fmt.Errorf("the profile's credential_process, which has no terminal, %s: %s", failure, cmp.Or(message, "it gave no message"))
}

// take returns the text that was written since the last call.
func (l *HelperLog) take() string {
	if l == nil {
		return ""
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := l.File.WriteString(l.marker); err != nil {
		return ""
	}
	return <-l.messages
}
