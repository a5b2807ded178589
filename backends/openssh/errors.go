package openssh

import (
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// An errorPattern is a message of ssh that shows why it exited, together with the error to report.
type errorPattern struct {
	substrings string // lower-case substrings to look for, separated by |
	class      gat.Class
	text       string // description that precedes ssh's own message; may be empty
	hint       string
}

// errorPatterns are tried in order. A cause is listed before the messages that follow from it.
var errorPatterns = [...]errorPattern{
	{"revoked host key detected|is revoked by|is marked as revoked", gat.Denied, "the host key is revoked", "contact the host's administrator, because someone may be intercepting the connection"},
	{"remote host identification has changed", gat.Denied, "the host key has changed, so someone may be intercepting the connection", "if the host's administrator confirms the new key, run REMOVE_KEY, then log in once with `COMMAND`"},
	{"host key verification failed", gat.Denied, "the host key is unknown", "log in once with `COMMAND`, and answer yes only if the fingerprint matches the one from the host's administrator"},
	{"bad configuration option|bad owner or permissions on|terminating, ", gat.Invalid, "", "correct ~/.ssh/config"},
	{"too many authentication failures", gat.Denied, "", "set IdentityFile and `IdentitiesOnly yes` for the host in ~/.ssh/config, so that ssh offers fewer keys"},
	{"permission denied (", gat.Denied, "", ""},
	{"no more authentication methods|permission denied, please try again", gat.Denied, "", ""},
	{"could not resolve hostname", gat.NotFound, "", "check the spelling of the host name in the URL and in ~/.ssh/config"},
	{"administratively prohibited", gat.Denied, "", "ask the jump host's administrator to allow forwarding (AllowTcpForwarding and PermitOpen in sshd_config)"},
	{"connection refused", gat.Transient, "", "check the port, and that an SSH server is running on the host"},
	{"no route to host|network is unreachable", gat.Transient, "", "check this machine's network connection and VPN"},
	{"not responding|connection timed out|operation timed out|timed out", gat.Transient, "", "check that the host is up and that no firewall blocks the port"},
	{"unable to negotiate", gat.Permanent, "", "enable one of the server's algorithms in ~/.ssh/config; see `man ssh_config`"},
	{"invalid characters|bad remote protocol|invalid format|bad packet length|protocol major versions differ|packet corrupt|no ssh identification|invalid ssh", gat.Permanent, "the response is not from an SSH server", "check the port"},
	{"stdio forwarding failed|stdio forwarding request failed", gat.Transient, "", "check that the jump host can reach the host"},
	// ssh calls a proxy "UNKNOWN port 65535". Its message depends on whether the proxy exits before ssh writes to it.
	{"unknown port 65535|proxy", gat.Transient, "the ProxyCommand or ProxyJump failed", "run `COMMAND` to see the details"},
	{"connection closed by|connection reset by|broken pipe|closed by remote host", gat.Transient, "", "try again later, or ask the host's administrator whether the server limits connections (MaxStartups) or blocks your address"},
}

// routineOutput matches the messages that ssh prints when nothing is wrong.
var routineOutput = lazyregexp.New(`(?m)^(Transferred: |Bytes per second: |Authenticated to ).*\n?`)

var removeKey = lazyregexp.New(`ssh-keygen -f .*`)

// explain converts the messages that ssh printed before it exited to an error. The hint depends on canPrompt,
// which is true if the user could be prompted.
func explain(output string, to address, canPrompt bool) error {
	output = routineOutput.ReplaceAllString(output, "")
	lower := strings.ToLower(output)
	for _, s := range errorPatterns {
		for substring := range strings.SplitSeq(s.substrings, "|") {
			if !strings.Contains(lower, substring) {
				continue
			}

			line := lineWith(output, substring)
			text := line
			hint := s.hint
			if s.text != "" {
				text = s.text + ": " + bestLine(output, line)
			}
			err := errors.New(text)

			switch substring {
			case "unknown port 65535", "connection closed by", "connection reset by", "broken pipe", "closed by remote host":
				err = droppedError{err}
			case "could not resolve hostname":
				if strings.Contains(lower, "temporary failure") {
					return problem(gat.Transient, "check this machine's network connection and DNS server", err)
				}
			case "permission denied (", "no more authentication methods", "permission denied, please try again":
				hint = "check the user name, and that `" + to.command() + "` can log in"
				wantsPrompt := strings.Contains(lower, "keyboard-interactive") || strings.Contains(lower, "password")
				if !canPrompt && wantsPrompt {
					hint = "run the command in a terminal so that ssh can prompt you, or first open a connection with ControlMaster; also " + hint
				}
			case "remote host identification has changed":
				removeCommand := removeKey.FindString(output)
				if removeCommand == "" {
					removeCommand = "ssh-keygen -R " + to.alias
				}
				hint = strings.Replace(hint, "REMOVE_KEY", "`"+strings.TrimSpace(printable(removeCommand))+"`", 1)
			}
			return problem(s.class, strings.Replace(hint, "COMMAND", to.command(), 1), err)
		}
	}

	if line := lastLine(output); line != "" {
		return problem(gat.Transient, "run `"+to.command()+"` to see the details", fmt.Errorf("ssh exited: %s", line))
	}
	return problem(gat.Transient, "run `"+to.command()+"` to see the details", errors.New("ssh exited without an error message"))
}

// droppedError makes an error match [shell.ErrDropped] without changing its message.
type droppedError struct{ error }

func (droppedError) Is(target error) bool { return target == shell.ErrDropped }

// lineWith returns the last line of output that contains text, ignoring case. The text must be in lower
// case.
func lineWith(output, text string) string {
	found := ""
	for line := range strings.Lines(output) {
		if strings.Contains(strings.ToLower(line), text) {
			found = line
		}
	}
	return printable(strings.TrimSpace(found))
}

// bestLine returns the most informative line of output: a key's fingerprint, the message of a failed proxy
// command, or else line.
func bestLine(output, line string) string {
	for l := range strings.Lines(output) {
		l = strings.TrimSpace(l)
		if strings.HasPrefix(l, "SHA256:") {
			return "the host presented " + printable(strings.TrimSuffix(l, "."))
		}
	}

	if !strings.Contains(strings.ToLower(line), "unknown port") {
		return line
	}

	var before string
	for l := range strings.Lines(output) {
		l = printable(strings.TrimSpace(l))
		if strings.Contains(strings.ToLower(l), "unknown port") || strings.HasPrefix(l, "kex_exchange_identification") {
			break
		}
		if l != "" {
			before = l
		}
	}
	if before == "" {
		return line
	}
	return before
}
