package ssh

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// maxKnownHosts bounds a known_hosts file in bytes.
const maxKnownHosts = 16 << 20

// hostKeyOrder is the order of preference for host key algorithms. It is the same as that of ssh(1), so
// that both show the same fingerprint for an unknown host.
var hostKeyOrder = [...]string{
	gossh.KeyAlgoED25519, gossh.KeyAlgoECDSA256, gossh.KeyAlgoECDSA384, gossh.KeyAlgoECDSA521,
	gossh.KeyAlgoRSASHA512, gossh.KeyAlgoRSASHA256, gossh.KeyAlgoMLDSA44Ed25519,
}

// unknownHost is the error for a host that has no known key.
type unknownHost struct {
	text string
	bad  bool // only the user may accept the key, as after an invalid certificate
}

func (u *unknownHost) Error() string { return u.text }

// knownHosts is a snapshot of the known_hosts files for one server.
type knownHosts struct {
	file     string // the file to which new keys are added; empty means none
	home     string // the directory that contains .ssh
	standard bool   // home is the user's own home directory, which ssh and ssh-keygen use by default
	config   sshconfig.Host
	callback gossh.HostKeyCallback
	lines    map[string][][]byte // the lines of each file, by path
}

// readKnownHosts reads the user's and the machine's known_hosts files for a server, and then printed, which is
// the output of its KnownHostsCommand. Missing files count as empty. As in ssh(1), a line that cannot be parsed is skipped.
func readKnownHosts(home string, h *hop, printed []byte) (*knownHosts, error) {
	config := h.config
	k := &knownHosts{home: home, config: config, lines: map[string][][]byte{}}
	for _, name := range config.UserKnownHostsFiles {
		if name != os.DevNull {
			k.file = name
			break
		}
	}
	if own, err := os.UserHomeDir(); err == nil {
		k.standard = filepath.Clean(own) == filepath.Clean(home)
	}

	var files []string
	for _, name := range slices.Concat(config.UserKnownHostsFiles, config.GlobalKnownHostsFiles) {
		if slices.Contains(files, name) || name == os.DevNull {
			continue
		}
		data, err := readFile(name, maxKnownHosts)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, problem(gat.Denied, "make the known_hosts file readable", fmt.Errorf("read the known host keys: %w", err))
		}
		k.lines[name] = bytes.Split(data, []byte("\n"))
		files = append(files, name)
	}

	inFiles, err := k.parse(files)
	if err != nil {
		return nil, err
	}
	k.callback = inFiles
	if len(printed) == 0 {
		return k, nil
	}

	k.lines[commandSource] = bytes.Split(printed, []byte("\n"))
	inAll, err := k.parse(append(files, commandSource))
	if err != nil {
		return nil, err
	}
	k.callback = func(name string, remote net.Addr, key gossh.PublicKey) error {
		err := inAll(name, remote, key)
		lacksPort := slices.Contains(h.names()[1:], name)
		if err == nil && lacksPort { // as in ssh(1), the command can only revoke keys under this name
			return inFiles(name, remote, key)
		}
		return err
	}
	return k, nil
}

// parse returns a function that looks up keys in the lines of the given files.
func (k *knownHosts) parse(files []string) (gossh.HostKeyCallback, error) {
	// The library reads only files, and rejects a whole file because of one bad line. It therefore gets
	// copies in which such lines are blank, which preserves the line numbers.
	dir, err := os.MkdirTemp("", "zorilla-known-hosts-")
	if err != nil {
		return nil, fmt.Errorf("read the known host keys: %w", err)
	}
	var copies []string
	defer func() {
		for _, name := range copies {
			os.Remove(name)
		}
		os.Remove(dir)
	}()

	originals := map[string]string{}
	for i, name := range files {
		kept := make([][]byte, len(k.lines[name]))
		for i, line := range k.lines[name] {
			kept[i] = forLibrary(line)
		}

		tmp := filepath.Join(dir, fmt.Sprint(i))
		copies = append(copies, tmp)
		if err := os.WriteFile(tmp, bytes.Join(kept, []byte("\n")), 0o600); err != nil {
			return nil, fmt.Errorf("read the known host keys: %w", err)
		}
		originals[tmp] = name
	}

	callback, err := knownhosts.New(copies...)
	if err != nil {
		return nil, problem(gat.Denied, "correct or remove that line", fmt.Errorf("read the known host keys: %w", err))
	}

	return func(host string, remote net.Addr, key gossh.PublicKey) error {
		err := callback(host, remote, key)
		if ke, ok := errors.AsType[*knownhosts.KeyError](err); ok {
			for i := range ke.Want {
				ke.Want[i].Filename = originals[ke.Want[i].Filename]
			}
		}
		if re, ok := errors.AsType[*knownhosts.RevokedError](err); ok {
			re.Revoked.Filename = originals[re.Revoked.Filename]
		}
		return err
	}, nil
}

// forLibrary returns a line of known_hosts with its host names in lower case, because ssh(1) ignores their case and the
// library does not. It returns nil if the library cannot read the line.
func forLibrary(line []byte) []byte {
	line = bytes.TrimSpace(line)
	if len(line) == 0 || line[0] == '#' {
		return nil
	}

	marker, hosts, _, _, rest, err := gossh.ParseKnownHosts(line)
	knownMarker := marker == "" || marker == "cert-authority" || marker == "revoked"
	if err != nil || len(rest) > 0 || !knownMarker {
		return nil
	}

	for _, h := range hosts {
		switch {
		case h == "" || h == "!":
			return nil
		case strings.HasPrefix(h, "|"):
			if len(hosts) != 1 || strings.Count(h, "|") != 3 || !strings.HasPrefix(h, "|1|") {
				return nil
			}
			return line // a hash
		}
	}

	names := []byte(strings.Join(hosts, ","))
	return bytes.Replace(line, names, bytes.ToLower(names), 1)
}

// readFile reads a text file of at most limit bytes, and converts it to UTF-8.
func readFile(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := textfile.Read(f, limit)
	if _, isTooLarge := errors.AsType[*textfile.SizeError](err); isTooLarge {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return text, err
}

// keysOf returns the known keys and authorities of h.
func (k *knownHosts) keysOf(h *hop) []knownhosts.KnownKey {
	for _, name := range h.names() {
		if list := k.keysByName(name); len(list) > 0 {
			return list
		}
	}
	return nil
}

// keysByName returns the keys and authorities that are stored under name.
func (k *knownHosts) keysByName(name string) []knownhosts.KnownKey {
	// Looking up a key that no host has makes the library list the keys that it would accept.
	probe, err := gossh.NewPublicKey(ed25519.PublicKey(make([]byte, ed25519.PublicKeySize)))
	if err != nil {
		return nil
	}
	ke, _ := errors.AsType[*knownhosts.KeyError](k.callback(name, hostAddr(name), probe))
	if ke == nil {
		return nil
	}
	return ke.Want
}

// lookup checks a key or certificate of h against the entries for each of its names.
func (k *knownHosts) lookup(h *hop, key gossh.PublicKey) error {
	var first error
	for i, name := range h.names() {
		err := k.lookupName(name, key)
		ke, ok := errors.AsType[*knownhosts.KeyError](err)
		if _, cert := key.(*gossh.Certificate); cert && noAuthority(err) {
			ke = nil
			ok = true
		}
		switch {
		case err == nil:
			return nil
		case !ok: // the name has an entry, such as a revocation
			return err
		case i == 0:
			first = err
			if ke != nil && len(ke.Want) > 0 {
				return err
			}
		}
	}
	return first
}

// lookupName looks up a key or certificate under one name. It never uses the host's IP address.
func (k *knownHosts) lookupName(name string, key gossh.PublicKey) error {
	err := k.callback(name, hostAddr(name), key)
	if cert, isCert := key.(*gossh.Certificate); isCert {
		return k.reviewCertificate(name, cert, err)
	}
	if err != nil {
		return err
	}

	// Check that the matching line is not a @cert-authority line. The library would accept an authority's
	// own key as the plain host key of any host that the authority covers.
	list := k.keysByName(name)
	if slices.ContainsFunc(list, func(w knownhosts.KnownKey) bool {
		return !k.authority(w) && bytes.Equal(w.Key.Marshal(), key.Marshal())
	}) {
		return nil
	}
	return &knownhosts.KeyError{Want: list}
}

// algorithms returns the host key algorithms to request from h. Those of its known keys come first, so
// that a server with several keys presents a known one.
func (k *knownHosts) algorithms(h *hop) []string {
	var first []string
	for _, w := range k.keysOf(h) {
		if k.authority(w) {
			first = append(first, hostCertOrder[:]...)
			continue
		}
		switch t := w.Key.Type(); t {
		case gossh.KeyAlgoRSA:
			first = append(first, gossh.KeyAlgoRSASHA512, gossh.KeyAlgoRSASHA256)
		default:
			if slices.Contains(hostKeyOrder[:], t) {
				first = append(first, t)
			}
		}
	}

	var order []string
	for _, a := range append(first, hostKeyOrder[:]...) {
		if !slices.Contains(order, a) {
			order = append(order, a)
		}
	}
	return order
}

// authority reports whether the line of w names a certificate authority.
func (k *knownHosts) authority(w knownhosts.KnownKey) bool {
	lines := k.lines[w.Filename]
	return w.Line >= 1 && w.Line <= len(lines) &&
		bytes.HasPrefix(bytes.TrimSpace(lines[w.Line-1]), []byte("@cert-authority"))
}

// check returns nil if key is a known key of h. If h has no known key, the error is an [unknownHost].
func (k *knownHosts) check(h *hop, key gossh.PublicKey) error {
	err := k.lookup(h, key)
	if err == nil {
		return nil
	}
	if cert, ok := key.(*gossh.Certificate); ok {
		return k.checkCertificate(h, cert, err)
	}

	fingerprint := gossh.FingerprintSHA256(key)
	if re, ok := errors.AsType[*knownhosts.RevokedError](err); ok {
		return k.revoked(h, "host key", key, re)
	}
	ke, ok := errors.AsType[*knownhosts.KeyError](err)
	if !ok {
		return problem(gat.Denied, "", fmt.Errorf("the host key of %s: %w", h.addr(), err))
	}

	var have, files []string
	authority := false
	for _, w := range ke.Want {
		if k.authority(w) {
			authority = true
			continue
		}
		have = append(have, fmt.Sprintf("%s %s at %s:%d", w.Key.Type(), gossh.FingerprintSHA256(w.Key), w.Filename, w.Line))
		if !slices.Contains(files, w.Filename) {
			files = append(files, w.Filename)
		}
	}

	if len(have) == 0 {
		why := ""
		if authority {
			why = " and no certificate from its known authority"
		}
		return problem(gat.Denied,
			fmt.Sprintf("log in once with `%s`, and answer yes only if the host's administrator confirms the fingerprint %s", k.ssh(h), fingerprint),
			&unknownHost{text: fmt.Sprintf("the host key of %s is unknown: the host presented %s %s%s", h.addr(), key.Type(), fingerprint, why)})
	}

	var removals []string
	for _, f := range files {
		removals = append(removals, k.removal(h, f))
	}
	return problem(gat.Denied,
		fmt.Sprintf("if the host's administrator confirms the new key, %s, then log in once with `%s`",
			strings.Join(removals, " and "), k.ssh(h)),
		fmt.Errorf("the host key of %s has changed, so someone may be intercepting the connection: the host presented %s %s, but the known key is %s", h.addr(), key.Type(), fingerprint, strings.Join(have, ", ")))
}

// noCommonKey returns the error for a server that has no host key of an accepted type.
func (k *knownHosts) noCommonKey(h *hop, neg *gossh.AlgorithmNegotiationError) error {
	hint := algorithmHint(h.written.host, neg)
	want := k.keysOf(h)
	for _, w := range want {
		// The known key type, but with a signature algorithm that is not accepted.
		if slices.Contains(neg.RequestedAlgorithms, w.Key.Type()) {
			return problem(gat.Permanent, hint, fmt.Errorf("the server supports only these host key algorithms: %s", strings.Join(neg.RequestedAlgorithms, ", ")))
		}
	}
	if len(want) > 0 {
		hint = fmt.Sprintf("if the host's administrator confirms that the %s key at %s:%d was replaced, %s, then log in once with `%s`",
			want[0].Key.Type(), want[0].Filename, want[0].Line, k.removal(h, want[0].Filename), k.ssh(h))
	}
	return problem(gat.Denied, hint, fmt.Errorf("the server has only these types of host key: %s", strings.Join(neg.RequestedAlgorithms, ", ")))
}

// ssh returns the command with which the user can log in to h manually.
func (k *knownHosts) ssh(h *hop) string {
	command := "ssh "
	if !k.standard && k.file != "" {
		command += "-o UserKnownHostsFile=" + usershell.Quote(k.file) + " "
		if h.written.host != h.host {
			command += "-F " + usershell.Quote(filepath.Join(k.home, ".ssh", "config")) + " "
		}
	}
	if len(h.jumps) > 0 {
		var names []string
		for _, e := range h.jumps {
			names = append(names, e.String())
		}
		command += "-J " + strings.Join(names, ",") + " "
	}
	return command + h.written.shellHost()
}

// removal returns the part of a hint that says how to remove h's keys from file.
func (k *knownHosts) removal(h *hop, file string) string {
	if file == commandSource {
		return "ask this machine's administrator to update the keys that " + commandSource + " prints"
	}

	name := usershell.Quote(knownhosts.Normalize(h.name()))
	home, err := os.UserHomeDir()
	isDefault := k.standard && err == nil && file == filepath.Join(home, ".ssh", "known_hosts")
	if isDefault || file == "" {
		return "run `ssh-keygen -R " + name + "`"
	}
	return "run `ssh-keygen -f " + usershell.Quote(file) + " -R " + name + "`"
}

// hostAddr is a [net.Addr] that holds the name under which a host's keys are stored.
type hostAddr string

func (hostAddr) Network() string  { return "tcp" }
func (a hostAddr) String() string { return string(a) }
