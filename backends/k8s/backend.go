// Package k8s runs jobs on a Kubernetes cluster, for URLs of the form k8s://CONTEXT/NAMESPACE.
//
// A job is a Job of one pod that meets the restricted Pod Security Standard. Its script, with its files
// and input, is in a Secret that the Job owns. The Job itself therefore contains no secret, and deleting
// it deletes everything. Every Job has a deadline and is deleted soon after it ends, even if no client
// returns.
//
// The package uses the REST API directly, with the credentials of the user's kubeconfig. Commands inside
// jobs use the exec API over a WebSocket, which needs Kubernetes 1.30 or later.
package k8s

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Backend serves k8s:// URLs.
type Backend struct {
	// Kubeconfig replaces the environment variable KUBECONFIG if it is not empty.
	Kubeconfig string
}

// Schemes implements [gat.Backend].
func (Backend) Schemes() []string { return []string{"k8s"} }

// Kind implements [gat.Kinded].
func (Backend) Kind() gat.Kind { return gat.Kind{Queue: "k8s", NoShell: true, Containers: true} }

// Support implements [gat.Supporter].
func (Backend) Support() gat.Support {
	return gat.Support{
		Title: "Kubernetes",
		Fields: []gat.Field{
			gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldDisk, gat.FieldWalltime,
			gat.FieldQueue, gat.FieldConstraint, gat.FieldImage, gat.FieldInside,
		},
		Ignored: []gat.Field{gat.FieldMinWalltime, gat.FieldWarning},
	}
}

// Check implements [gat.Backend].
func (Backend) Check(u *url.URL) error {
	_, err := parseURL(u)
	return err
}

// An address is a parsed URL. The context and the namespace are always explicit, because a later cleanup
// must reach the same place even if the defaults in the kubeconfig have changed.
type address struct {
	context   string
	namespace string
	gpu       string // name of the resource that counts GPUs
}

var (
	namespaceName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	resourceName  = lazyregexp.New(`^[a-z0-9.-]+/[\w.-]+$`)
)

func parseURL(u *url.URL) (address, error) {
	options, err := url.ParseQuery(u.RawQuery)
	a := address{
		context:   cmp.Or(u.Host, options.Get("context")),
		namespace: strings.Trim(u.Path, "/"),
		gpu:       cmp.Or(options.Get("gpu"), "nvidia.com/gpu"),
	}
	if u.User != nil { // kubeadm names its contexts USER@CLUSTER
		a.context = u.User.Username() + "@" + a.context
	}

	_, hasPassword := u.User.Password()
	oneContext := (u.Host != "") != options.Has("context")
	wellFormed := err == nil && !hasPassword && u.Fragment == ""
	if !wellFormed || !oneContext || !namespaceName.MatchString(a.namespace) {
		return a, hint.Errorf(errors.New("invalid Kubernetes URL"),
			"write k8s://CONTEXT/NAMESPACE, or k8s:///NAMESPACE?context=CONTEXT if the name contains / or :; kubectl config get-contexts lists both")
	}

	options.Del("context")
	options.Del("gpu")
	if len(options) > 0 || !resourceName.MatchString(a.gpu) {
		return a, hint.Errorf(fmt.Errorf("invalid option in %q", u.RawQuery), "the options are context=NAME and gpu=RESOURCE, such as gpu=amd.com/gpu")
	}
	return a, nil
}

// Open reads the kubeconfig, and checks that the user may run jobs in the namespace. It creates nothing.
func (b Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	a, err := parseURL(t.URL)
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}

	cluster, user, err := readKubeconfig(cmp.Or(b.Kubeconfig, os.Getenv("KUBECONFIG")), t.Home, a.context)
	if err != nil {
		return nil, &gat.Error{Class: gat.Permanent, Err: err}
	}
	config, err := cluster.tlsConfig()
	if err != nil {
		return nil, &gat.Error{Class: gat.Permanent, Err: err}
	}

	l := &login{
		address:  a,
		server:   strings.TrimSuffix(cluster.Server, "/"),
		withUser: make(map[gat.JobID]submission),
		seen:     make(map[gat.JobID]gat.JobStatus),
		waiting:  make(map[gat.JobID]time.Time),
	}

	// An open connection keeps the client certificate with which it began.
	l.credentials = newCredentials(cluster, user, func() { l.client.HTTP().CloseIdleConnections() })
	config.GetClientCertificate = l.credentials.certificate
	l.client = rest.New(rest.Options{
		Dial:      t.Dial,
		TLS:       config,
		TrustHint: "check certificate-authority in the kubeconfig, or download that file again",
	})

	l.life, l.cancel = context.WithCancel(context.Background())
	if err := l.checkAccess(ctx); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

var (
	_ gat.Backend  = Backend{}
	_ gat.Kinded   = Backend{}
	_ gat.Renderer = Backend{}
)
