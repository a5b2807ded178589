package ssh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

const (
	agentTimeout     = 2 * time.Second  // timeout to connect to the agent and list its keys
	agentSignTimeout = 60 * time.Second // timeout to sign; the user may have to confirm or touch a device
)

// agentKeys returns the keys of the agent at path, or nil if there is no agent. An agent that does not
// respond is skipped, and the errors give the reason.
func agentKeys(path string) ([]*key, []error) {
	configured := cmp.Or(path, os.Getenv("SSH_AUTH_SOCK"))
	path = cmp.Or(configured, systemAgent)
	if path == "" || path == "none" {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), agentTimeout)
	defer cancel()
	conn, err := dialAgent(ctx, path)
	if configured == "" && errors.Is(err, fs.ErrNotExist) { // the system's agent is disabled by default
		return nil, nil
	}
	if err != nil {
		return nil, []error{fmt.Errorf("connect to ssh-agent: %w", err)}
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(agentTimeout))

	list, err := agent.NewClient(conn).List()
	if err != nil {
		return nil, []error{fmt.Errorf("list the keys of ssh-agent at %s: %w", path, err)}
	}

	var keys []*key
	var errs []error
	for _, held := range list {
		pub, err := gossh.ParsePublicKey(held.Blob)
		if err != nil {
			errs = append(errs, fmt.Errorf("parse the key %s from ssh-agent: %w", printable(held.Comment), err))
			continue
		}

		name := "agent key"
		if held.Comment != "" {
			name += " " + printable(held.Comment)
		}
		keys = append(keys, &key{name: name, pub: pub, agent: path})
	}

	return keys, errs
}

// agentSign asks the agent to sign data. The user may have to confirm.
func (k *key) agentSign(ctx context.Context, data []byte, algorithm string) (*gossh.Signature, error) {
	ctx, cancel := context.WithTimeout(ctx, agentSignTimeout)
	defer cancel()
	dialing, stop := context.WithTimeout(ctx, agentTimeout)
	defer stop()
	conn, err := dialAgent(dialing, k.agent)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	var flags agent.SignatureFlags
	switch algorithm {
	case gossh.KeyAlgoRSASHA256:
		flags = agent.SignatureFlagRsaSha256
	case gossh.KeyAlgoRSASHA512:
		flags = agent.SignatureFlagRsaSha512
	}
	return agent.NewClient(conn).SignWithFlags(k.pub, data, flags)
}
