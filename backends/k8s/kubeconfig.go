package k8s

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A kubeconfigEntry is an element of one of the lists in a kubeconfig.
type kubeconfigEntry struct {
	Name    string
	Cluster cluster
	User    user
	Context struct{ Cluster, User string }
}

type cluster struct {
	Server        string
	Authority     string `yaml:"certificate-authority"`
	AuthorityData string `yaml:"certificate-authority-data"`
	ServerName    string `yaml:"tls-server-name"`
	Insecure      bool   `yaml:"insecure-skip-tls-verify"`
	Proxy         string `yaml:"proxy-url"`
	Extensions    []struct {
		Name      string
		Extension any
	}

	dir string // directory of the kubeconfig, which is the base of relative paths
}

type user struct {
	Token           string
	TokenFile       string `yaml:"tokenFile"`
	Certificate     string `yaml:"client-certificate"`
	CertificateData string `yaml:"client-certificate-data"`
	Key             string `yaml:"client-key"`
	KeyData         string `yaml:"client-key-data"`
	Exec            *plugin

	// These settings are read only in order to reject them.
	As       string
	Provider *struct{} `yaml:"auth-provider"`

	name string
	dir  string // see cluster.dir
}

// readKubeconfig returns the cluster and the user of a context. The argument list has the format of
// KUBECONFIG. As in kubectl, missing files are skipped, and the first definition of a name counts.
func readKubeconfig(list, home, name string) (cluster, user, error) {
	if list == "" {
		userHome, err := os.UserHomeDir()
		if home == "" && err != nil { // a relative path would run the credential plugins of an untrusted directory
			return cluster{}, user{}, hint.Errorf(fmt.Errorf("find the kubeconfig: %w", err), "set KUBECONFIG to the path of the file")
		}
		list = filepath.Join(cmp.Or(home, userHome), ".kube", "config")
	}

	clusters := map[string]cluster{}
	users := map[string]user{}
	contexts := map[string]kubeconfigEntry{}
	for _, path := range slices.Backward(filepath.SplitList(list)) {
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return cluster{}, user{}, err
		}

		var file struct{ Clusters, Users, Contexts []kubeconfigEntry }
		if yaml.Unmarshal(data, &file) != nil { // omit the parser's message, which may quote a secret
			return cluster{}, user{}, hint.Errorf(fmt.Errorf("%s is not a valid kubeconfig", path), "run kubectl config view to find the mistake")
		}
		if name, ok := repeatedName(file.Clusters, file.Users, file.Contexts); ok {
			return cluster{}, user{}, hint.Errorf(fmt.Errorf("%s defines the name %q twice", path, name), "remove or rename one of the entries")
		}
		dir, err := filepath.Abs(filepath.Dir(path))
		if err != nil {
			return cluster{}, user{}, err
		}

		for _, e := range file.Clusters {
			e.Cluster.dir = dir
			clusters[e.Name] = e.Cluster
		}
		for _, e := range file.Users {
			e.User.name = e.Name
			e.User.dir = dir
			users[e.Name] = e.User
		}
		for _, e := range file.Contexts {
			contexts[e.Name] = e
		}
	}

	entry, found := contexts[name]
	c := clusters[entry.Context.Cluster]
	u := users[entry.Context.User]
	hasAuthority := c.Authority != "" || c.AuthorityData != ""
	if c.Server != "" && !strings.Contains(c.Server, "://") { // HOST:PORT
		c.Server = "https://" + c.Server
	}

	switch {
	case len(contexts) == 0:
		return c, u, hint.Errorf(fmt.Errorf("no kubeconfig with a context at %s", list), "save the cluster's kubeconfig there, or set KUBECONFIG=FILE")
	case !found:
		return c, u, hint.Errorf(fmt.Errorf("%s has no context %q", list, name), "use one of %s", strings.Join(slices.Sorted(maps.Keys(contexts)), ", "))
	case !strings.HasPrefix(c.Server, "https://"):
		return c, u, hint.Errorf(fmt.Errorf("the cluster of context %q has no server with an https:// URL", name), "check %s", list)
	case c.Insecure && hasAuthority:
		return c, u, hint.Errorf(fmt.Errorf("the cluster of context %q has both certificate-authority and insecure-skip-tls-verify", name),
			"remove insecure-skip-tls-verify from %s", list)
	case c.Proxy != "":
		return c, u, hint.Errorf(errors.New("proxy-url in a kubeconfig is not supported"), "remove it, and set HTTPS_PROXY")
	case u.As != "" || u.Provider != nil:
		return c, u, hint.Errorf(errors.New("as and auth-provider in a kubeconfig are not supported"), "use a token, a client certificate or an exec plugin such as kubelogin")
	}
	return c, u, nil
}

// repeatedName returns a name that occurs twice in one of the lists.
func repeatedName(lists ...[]kubeconfigEntry) (string, bool) {
	for _, entries := range lists {
		seen := make(map[string]bool)
		for _, e := range entries {
			if seen[e.Name] {
				return e.Name, true
			}
			seen[e.Name] = true
		}
	}
	return "", false
}

// pluginConfig returns the settings that the cluster has for credential plugins, or nil.
func (c cluster) pluginConfig() any {
	for _, e := range c.Extensions {
		if e.Name == "client.authentication.k8s.io/exec" {
			return e.Extension
		}
	}
	return nil
}

// content returns the value of a setting that is either inline in base64, or in a file. It returns nil if
// both are empty.
func content(inline, dir, file string) ([]byte, error) {
	switch {
	case inline != "":
		return base64.StdEncoding.DecodeString(inline)
	case file == "":
		return nil, nil
	case filepath.IsAbs(file):
		return os.ReadFile(file)
	}
	return os.ReadFile(filepath.Join(dir, file))
}

func (c cluster) authority() ([]byte, error) { return content(c.AuthorityData, c.dir, c.Authority) }

func (c cluster) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{ServerName: c.ServerName, InsecureSkipVerify: c.Insecure}
	pem, err := c.authority()
	if err != nil {
		return nil, fmt.Errorf("certificate-authority in the kubeconfig: %w", err)
	}
	if pem != nil {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, errors.New("certificate-authority in the kubeconfig contains no certificate")
		}
	}
	return config, nil
}
