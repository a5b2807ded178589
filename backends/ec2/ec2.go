// Package ec2 is the backend for Amazon EC2 and other clouds that have its API:
//
//	ec2://REGION[?profile=NAME][&endpoint=https://HOST]
//
// The API's client library takes minutes and gigabytes to compile. It is therefore confined to package
// sdk, which only the program zorilla-backend-ec2 imports, and only with the build tag ec2. This package
// has the parts that need no client: URL parsing, prices, and starting that program.
package ec2

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

const scheme = "ec2"

// Backend reaches a region through zorilla-backend-ec2. Its logins are [iaas.Cloud]s.
type Backend struct {
	Path string // path of the program; empty means in PATH or beside this executable
}

// Schemes returns "ec2".
func (Backend) Schemes() []string { return []string{scheme} }

// Kind reports that the backend's sites create hosts.
func (Backend) Kind() gat.Kind { return gat.Kind{MakesHosts: true} }

// Check returns an error if u is not a valid ec2 URL.
func (Backend) Check(u *url.URL) error {
	_, err := Parse(u)
	return err
}

// Installed reports whether zorilla-backend-ec2 is available.
func (b Backend) Installed() bool { return b.Path != "" || plugin.Locate(scheme) != "" }

// CheckCredentials returns an error if this machine has none of the variables and files in which the program
// looks for credentials. It may still get them from a role, if this machine is itself an instance.
func (Backend) CheckCredentials() error {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"} {
		if os.Getenv(name) != "" {
			return nil
		}
	}
	home, _ := os.UserHomeDir()
	if _, err := os.Stat(filepath.Join(home, ".aws")); err == nil {
		return nil
	}
	return hint.Errorf(errors.New("there are no credentials in AWS_ACCESS_KEY_ID or in ~/.aws"), "run aws configure or aws configure sso")
}

// At returns the backend for a program that the caller has built.
func (Backend) At(path string) gat.Backend { return Backend{Path: path} }

// Open starts the program, which looks for the user's credentials.
func (b Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	if b.Path == "" {
		b.Path = plugin.Locate(scheme)
		if b.Path == "" {
			return nil, fmt.Errorf("%s%s was not found on the PATH or in the directory of this program", plugin.Prefix, scheme)
		}
	}
	return plugin.Backend{Scheme: scheme, Path: b.Path}.Open(ctx, t)
}

// An Address is a parsed ec2 URL.
type Address struct {
	Region   string
	Profile  string // empty means that the environment selects the profile
	Endpoint string // empty means Amazon's endpoint
}

var (
	anyRegion    = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)
	amazonRegion = lazyregexp.New(`^[a-z]{2,4}(-gov|-de)?-(central|(north|south)(east|west)?|east|west)-[1-9]$`)
)

// Parse parses and validates an ec2 URL.
func Parse(u *url.URL) (Address, error) {
	q, err := url.ParseQuery(u.RawQuery)
	a := Address{Region: u.Host, Profile: q.Get("profile"), Endpoint: q.Get("endpoint")}
	if u.User != nil {
		return a, hint.Errorf(errors.New("an ec2 URL must not contain credentials"), "store them in ~/.aws, and select them with --set profile=NAME")
	}
	if !anyRegion.MatchString(a.Region) || strings.Trim(u.Path, "/") != "" {
		return a, hint.Errorf(fmt.Errorf("invalid region %q", u.Opaque+u.Host+u.Path), "use a URL such as ec2://eu-west-1")
	}

	for key, values := range q {
		known := key == "profile" || key == "endpoint"
		if !known || len(values) != 1 || values[0] == "" {
			return a, hint.Errorf(fmt.Errorf("the URL option %q is unknown, empty or repeated", key), "use only profile=NAME and endpoint=URL, once each")
		}
	}

	e, parseErr := url.Parse(a.Endpoint)
	isHTTP := parseErr == nil && (e.Scheme == "https" || e.Scheme == "http")
	valid := isHTTP && e.Host != "" && e.User == nil
	if a.Endpoint != "" && !valid {
		return a, hint.Errorf(errors.New("the endpoint must be an http or https URL without credentials"), "use for example --set endpoint=https://cloud.example.org:8773")
	}
	return a, err
}

// CheckRegion returns an error if the region does not have the form of an Amazon region. With a custom
// endpoint, any region is accepted.
func (a Address) CheckRegion() error {
	if a.Endpoint == "" && !amazonRegion.MatchString(a.Region) {
		return hint.Errorf(fmt.Errorf("%q is not an Amazon region", a.Region), "use a URL such as ec2://eu-west-1")
	}
	return nil
}

// AddressService is Amazon's service that returns the caller's public IP address.
const AddressService = "https://checkip.amazonaws.com"

// OwnAddress asks service for the public address from which this machine's logins come. Like those logins,
// it uses IPv4 and no proxy.
func OwnAddress(ctx context.Context, service string) (netip.Prefix, error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, service, nil)
	if err != nil {
		return netip.Prefix{}, err
	}

	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp4", address)
	}
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	r, err := client.Do(q)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer r.Body.Close()

	text, _ := io.ReadAll(io.LimitReader(r.Body, 64))
	ip, err := netip.ParseAddr(strings.TrimSpace(string(text)))
	isPublicIPv4 := ip.Is4() && ip.IsGlobalUnicast()
	if err != nil || r.StatusCode != http.StatusOK || !isPublicIPv4 {
		return netip.Prefix{}, fmt.Errorf("%s returned no public IPv4 address: status %d, body %q", service, r.StatusCode, text)
	}
	return netip.PrefixFrom(ip, 32), nil
}

var (
	_ gat.Backend = Backend{}
	_ iaas.Priced = Backend{}
)
