package sshconfig

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

// read resolves the query without ssh. It reads the user's file first and the machine's file second.
func (q query) read() (Host, error) {
	r := reader{query: q, values: values{}}
	v := r.values
	if q.user != "" {
		v["user"] = []string{q.user}
	}
	if q.port != "" {
		v["port"] = []string{q.port}
	}

	files := []string{q.config()}
	if q.own {
		files = append(files, nativePath(systemDir+"ssh_config"))
	}
	sources, err := r.readAll(files)
	if err != nil {
		return Host{}, &Error{Hint: "correct the file, or install the OpenSSH client, which supports every keyword",
			Err: fmt.Errorf("read the ssh configuration: %w", err)}
	}

	if len(v["userknownhostsfile"]) == 0 {
		v["userknownhostsfile"] = []string{"~/.ssh/known_hosts", "~/.ssh/known_hosts2"}
	}
	if len(v["globalknownhostsfile"]) == 0 {
		v["globalknownhostsfile"] = []string{systemDir + "ssh_known_hosts", systemDir + "ssh_known_hosts2"}
	}

	var h Host
	name, err := r.hostName()
	if err == nil {
		v["hostname"] = []string{name}
		h, err = v.host(q)
	}
	if err != nil {
		return Host{}, &Error{Hint: "correct ~/.ssh/config", Err: fmt.Errorf("the ssh configuration of %s: %w", q.host, err)}
	}
	h.Source = strings.Join(sources, ", ")
	if h.Source == "" {
		h.Source = "no configuration"
	}
	return h, nil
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
