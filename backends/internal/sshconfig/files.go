package sshconfig

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/kevinburke/ssh_config"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

// The ssh_config keywords that are read when ssh -G is not available. Those in multiple may occur several
// times.
var (
	single = [...]string{
		"hostname", "user", "port", "addressfamily", "hostkeyalias", "proxyjump", "proxycommand", "identitiesonly", "identityagent",
		"userknownhostsfile", "globalknownhostsfile", "stricthostkeychecking", "hashknownhosts", "connecttimeout", "proxyusefdpass",
		"pubkeyauthentication", "kexalgorithms", "ciphers", "macs", "hostkeyalgorithms", "knownhostscommand", "pkcs11provider",
	}
	multiple = [...]string{"identityfile", "certificatefile"}
)

// read resolves the query without ssh. It reads the user's file first and the machine's file second. For
// each keyword, the first value is used.
func (q query) read() (Host, error) {
	v := values{}
	var sources []string
	files := []string{q.config()}
	if q.own {
		files = append(files, nativePath(systemDir+"ssh_config"))
	}

	for _, name := range files {
		c, err := decode(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = v.add(c, q.host)
		}
		if err != nil {
			return Host{}, &Error{Hint: "install the OpenSSH client, which supports every keyword, or remove the unsupported lines from the file",
				Err: fmt.Errorf("read the ssh configuration %s: %w", name, err)}
		}
		sources = append(sources, name)
	}

	if q.user != "" {
		v["user"] = []string{q.user}
	}
	if q.port != "" {
		v["port"] = []string{q.port}
	}
	for _, k := range []string{"userknownhostsfile", "globalknownhostsfile"} {
		v[k] = splitQuoted(v[k])
	}

	if name := v.one("hostname"); name != "" {
		t := tokens{of: map[byte]string{'%': "%", 'h': q.host}}
		name, err := t.percent(name, "%h")
		if err != nil {
			return Host{}, &Error{Hint: "correct ~/.ssh/config", Err: fmt.Errorf("the HostName of %s: %w", q.host, err)}
		}
		v["hostname"] = []string{name}
	}
	if len(v["userknownhostsfile"]) == 0 {
		v["userknownhostsfile"] = []string{"~/.ssh/known_hosts ~/.ssh/known_hosts2"}
	}
	if len(v["globalknownhostsfile"]) == 0 {
		v["globalknownhostsfile"] = []string{systemDir + "ssh_known_hosts", systemDir + "ssh_known_hosts2"}
	}

	h, err := v.host(q)
	if err != nil {
		return Host{}, &Error{Hint: "correct ~/.ssh/config", Err: fmt.Errorf("the ssh configuration of %s: %w", q.host, err)}
	}
	h.Source = strings.Join(sources, ", ")
	if h.Source == "" {
		h.Source = "no configuration"
	}
	return h, nil
}

// add merges c's values for host into v, which holds the values from earlier files.
func (v values) add(c *ssh_config.Config, host string) error {
	for _, k := range single {
		all, err := c.GetAll(host, k)
		if err != nil {
			return err
		}
		if len(all) > 0 && len(v[k]) == 0 {
			v[k] = all[:1]
		}
	}
	for _, k := range multiple {
		all, err := c.GetAll(host, k)
		if err != nil {
			return err
		}
		v[k] = append(v[k], all...)
	}
	return nil
}

// readFile returns the text of a configuration file, as UTF-8.
func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxOutput+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxOutput {
		return nil, fmt.Errorf("the file is larger than %d bytes", maxOutput)
	}
	return textfile.Decode(data), nil
}

// decode reads a configuration file.
func decode(name string) (c *ssh_config.Config, err error) {
	data, err := readFile(name)
	if err != nil {
		return nil, err
	}
	defer func() { // the library's parser panics on some unexpected input
		if r := recover(); r != nil {
			c = nil
			err = fmt.Errorf("cannot parse the file: %v", r)
		}
	}()
	return ssh_config.DecodeBytes(data)
}

// splitQuoted splits lines at spaces that are outside double quotes, and removes the quotes.
func splitQuoted(lines []string) []string {
	var all []string
	for _, line := range lines {
		for i, part := range strings.Split(line, `"`) {
			if i%2 == 1 {
				all = append(all, part)
			} else {
				all = append(all, strings.Fields(part)...)
			}
		}
	}
	return all
}
