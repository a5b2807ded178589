package openssh

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
)

// The environment variables that select the role of a helper started by ssh. Each holds the path of a
// socket of the process that started ssh.
const (
	askVariable   = "ZORILLA_SSH_ASK"
	relayVariable = "ZORILLA_SSH_RELAY"
)

// The kinds of prompts, which ssh indicates in SSH_ASKPASS_PROMPT.
const (
	kindQuestion byte = 'q'
	kindConfirm  byte = 'c' // yes or no
	kindNotice   byte = 'n' // shown while the user has to do something
)

const maxPrompt = 4 << 10 // maximum bytes in a prompt or an answer

// Role runs the helper for which ssh starts the program named by [Backend.Self]. The helper either passes
// on one of ssh's prompts or relays ssh's connection. Role returns the exit status and reports whether
// this process was started as such a helper. Call it before anything else.
func Role() (status int, isHelper bool) {
	if path := os.Getenv(relayVariable); path != "" && len(os.Args) == 1 {
		return exit(relay(path, os.Stdin, os.Stdout)), true
	}
	if path := os.Getenv(askVariable); path != "" && len(os.Args) == 2 {
		kind := kindQuestion
		switch os.Getenv("SSH_ASKPASS_PROMPT") {
		case "confirm":
			kind = kindConfirm
		case "none":
			kind = kindNotice
		}
		return exit(askOver(path, kind, os.Args[1], os.Stdout)), true
	}
	return 0, false
}

// exit converts an error to an exit status. It prints nothing, because the process that started ssh
// already knows of the failure.
func exit(err error) int {
	if err != nil {
		return 1
	}
	return 0
}

// askOver sends one of ssh's prompts to the socket at path and writes the answer to out.
func askOver(path string, kind byte, prompt string, out io.Writer) error {
	conn, err := net.Dial("unix", path)
	if err != nil {
		return err
	}
	defer conn.Close()
	if len(prompt) > maxPrompt {
		prompt = prompt[:maxPrompt]
	}
	head := binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(prompt)))
	if _, err := conn.Write(append(head, prompt...)); err != nil {
		return err
	}
	answer, err := io.ReadAll(io.LimitReader(conn, maxPrompt))
	if err != nil || len(answer) == 0 || answer[0] != 'y' {
		return fmt.Errorf("the prompt was not answered: %w", err)
	}
	_, err = out.Write(append(answer[1:], '\n'))
	return err
}

// relay copies both ways between a socket and standard input and output.
func relay(path string, in io.Reader, out io.Writer) error {
	conn, err := net.Dial("unix", path)
	if err != nil {
		return err
	}
	defer conn.Close()
	go func() { // exits with the process
		_, _ = io.Copy(conn, in)
		_ = conn.(*net.UnixConn).CloseWrite()
	}()
	_, err = io.Copy(out, conn)
	return err
}
