package sshconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
)

// A KeyQuery is one question to a KnownHostsCommand. Its fields are the values of the tokens that only this keyword has.
type KeyQuery struct {
	Reason string // %I: ORDER, HOSTNAME or ADDRESS
	Name   string // %H: the name or address, as known_hosts has it

	// The key that the server has presented. These fields are empty before it has done so.
	Type        string // %t
	Fingerprint string // %f
	Key         string // %K, in base64
}

// RunKnownHostsCommand runs the host's KnownHostsCommand until it exits or ctx ends, and returns its output, which has the
// format of known_hosts. As in load_hostkeys_command of OpenSSH's sshconnect.c, no shell takes part, and every failure is
// an error, because the missing output could have revoked a key.
func (h Host) RunKnownHostsCommand(ctx context.Context, q KeyQuery) ([]byte, error) {
	argv, err := h.knownHostsArgv(q)
	if err != nil {
		return nil, err
	}

	out, stderr, err := run(ctx, argv[0], argv[1:]...)
	message := oneLine(string(stderr.text))
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil && message != "":
		return nil, fmt.Errorf("%w: %s", err, message)
	case err != nil:
		return nil, err
	case out.truncated:
		return nil, fmt.Errorf("the output has more than %d bytes", maxOutput)
	}
	return out.text, nil
}

// knownHostsArgv returns the program and the expanded arguments of the KnownHostsCommand.
func (h Host) knownHostsArgv(q KeyQuery) ([]string, error) {
	argv, err := splitWords(h.Value("knownhostscommand"), withoutComments)
	if err != nil {
		return nil, err
	}
	if len(argv) == 0 || !filepath.IsAbs(nativePath(argv[0])) {
		return nil, errors.New("the path of the program is not absolute")
	}
	argv[0] = nativePath(argv[0])

	t := tokens{of: map[byte]string{
		'I': q.Reason,
		'H': q.Name,
		't': cmp.Or(q.Type, "NONE"),
		'f': cmp.Or(q.Fingerprint, "NONE"),
		'K': cmp.Or(q.Key, "NONE"),
	}}
	maps.Copy(t.of, h.tokens.of)
	for i := 1; i < len(argv); i++ {
		argv[i], err = t.expand(argv[i], commonTokens+"IHtfK")
		if err != nil {
			return nil, err
		}
	}
	return argv, nil
}
