package ssh

import (
	"crypto/rsa"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
)

// Defaults of ssh_config(5).
const (
	defaultRSASize = 1024
	defaultPrompts = 3
	defaultMethods = "publickey,keyboard-interactive,password" // those that this package supports
)

// checkSupported returns an error if a host's configuration has a setting that this package can neither obey nor ignore.
func checkSupported(config sshconfig.Host) error {
	setting := ""
	switch {
	case config.Enables("proxyusefdpass") && config.ProxyCommand != "":
		setting = "ProxyUseFdpass"
	case config.Sets("bindaddress"):
		setting = "BindAddress"
	case config.Sets("bindinterface"):
		setting = "BindInterface"
	case strings.EqualFold(config.Value("pubkeyauthentication"), "host-bound"):
		setting = "PubkeyAuthentication host-bound"
	default:
		return nil
	}
	return unsupported(fmt.Errorf("the ssh configuration of %s uses %s, which ssh:// does not support", config.Alias, setting))
}

// unsupported gives err the hint to use the system's ssh.
func unsupported(err error) error {
	return problem(gat.Permanent, "use "+systemClient+" for this host", err)
}

// methods returns the authentication methods that a configuration allows, in its order of preference.
func methods(config sshconfig.Host) []string {
	list := defaultMethods
	if config.Sets("preferredauthentications") {
		list = config.Value("preferredauthentications")
	}

	noPrompts := config.Enables("batchmode") || answerLimit(config) == 0
	disabled := map[string]bool{
		"password":             noPrompts || config.Disables("passwordauthentication"),
		"keyboard-interactive": noPrompts || config.Disables("kbdinteractiveauthentication"),
	}
	return slices.DeleteFunc(strings.Split(list, ","), func(method string) bool { return disabled[method] })
}

// answerLimit returns how often the user may answer one question of a server.
func answerLimit(config sshconfig.Host) int {
	n, err := strconv.Atoi(config.Value("numberofpasswordprompts"))
	if err != nil || n == defaultPrompts {
		return maxAnswers
	}
	return min(max(n, 0), maxAnswers)
}

// asker returns ask, or nil if the configuration forbids all prompts.
func asker(config sshconfig.Host, ask gat.Asker) gat.Asker {
	if config.Enables("batchmode") {
		return nil
	}
	return ask
}

// plainKey returns the key in a certificate, or key itself if it is none.
func plainKey(key gossh.PublicKey) gossh.PublicKey {
	if cert, ok := key.(*gossh.Certificate); ok {
		return cert.Key
	}
	return key
}

// checkRSASize returns an error if key is an RSA key that is shorter than the configuration allows.
func checkRSASize(config sshconfig.Host, key gossh.PublicKey) error {
	generic, ok := plainKey(key).(gossh.CryptoPublicKey)
	if !ok {
		return nil
	}
	public, ok := generic.CryptoPublicKey().(*rsa.PublicKey)
	if !ok {
		return nil
	}

	required, _ := strconv.Atoi(config.Value("requiredrsasize")) // an older ssh has no such keyword
	required = max(required, defaultRSASize)
	if bits := public.N.BitLen(); bits < required {
		return fmt.Errorf("the RSA key has %d bits, but RequiredRSASize in the ssh configuration is %d", bits, required)
	}
	return nil
}

// checkRestrictions returns an error if the configuration rules out a host key, even if known_hosts has it.
func (v *verifier) checkRestrictions(key gossh.PublicKey) error {
	h := v.h
	if err := checkRSASize(h.config, key); err != nil {
		return problem(gat.Denied, "ask the host's administrator for a longer key", fmt.Errorf("the host key of %s: %w", h.addr(), err))
	}
	for _, file := range h.config.RevokedHostKeys {
		if err := checkRevocation(v.ctx, h, key, file); err != nil {
			return err
		}
	}

	if _, isCertificate := key.(*gossh.Certificate); isCertificate {
		invalid := v.known.lookup(h, key)
		if invalid == nil {
			return nil
		}
		if len(signatureAlgorithms(h.config, "hostkeyalgorithms", plainKey(key))) == 0 {
			return problem(gat.Denied, "ask the host's administrator for a valid certificate",
				fmt.Errorf("HostKeyAlgorithms in the ssh configuration requires a certificate, and that of %s is not trusted: %w", h.addr(), &untrustedError{invalid}))
		}
	}
	return v.checkAddress(plainKey(key))
}

// addressToCheck returns the server's IP address as a hop, or nil if CheckHostIP does not apply. As in ssh(1), it does not
// apply to this machine, or behind a jump host or a proxy, where the address is not known.
func (v *verifier) addressToCheck() *hop {
	if !v.h.config.Enables("checkhostip") {
		return nil
	}
	remote, _ := netip.ParseAddrPort(v.remote.String())
	ip := remote.Addr().Unmap()
	unknown := !ip.IsValid() || ip.IsUnspecified()
	if unknown || ip.IsLoopback() {
		return nil
	}

	byAddress := &hop{endpoint: endpoint{host: ip.String(), port: v.h.port}}
	if byAddress.name() == v.h.name() {
		return nil // the check by name does the same
	}
	return byAddress
}

// checkAddress implements CheckHostIP: known_hosts must have no other key for the server's IP address.
func (v *verifier) checkAddress(key gossh.PublicKey) error {
	byAddress := v.addressToCheck()
	if byAddress == nil || v.h.config.StrictHostKeyChecking == sshconfig.No {
		return nil
	}
	mismatch, ok := errors.AsType[*knownhosts.KeyError](v.known.lookupName(byAddress.name(), key))
	if !ok {
		return nil
	}

	for _, other := range mismatch.Want {
		if !v.known.authority(other) {
			return problem(gat.Denied, "if the address now belongs to this host, "+v.known.removal(byAddress, other.Filename),
				fmt.Errorf("the host key of %s differs from the key for its address %s at %s:%d, and CheckHostIP is set", v.h.addr(), byAddress.host, other.Filename, other.Line))
		}
	}
	return nil
}
