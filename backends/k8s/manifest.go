package k8s

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

// DefaultImage is the image of a job that names none.
const DefaultImage = "docker.io/library/debian:stable-slim"

// The deadlines of a job.
const (
	defaultWalltime = 24 * time.Hour
	pullAllowance   = 15 * time.Minute // added to a pod's deadline, which includes the download of the image
	queueAllowance  = 24 * time.Hour   // added to a Job's deadline, which includes the wait for a node
	keepFinished    = 2 * time.Minute  // how long the cluster keeps a Job that has ended
)

const (
	containerName = "job"
	scriptDir     = "/run/zorilla" // where the Secret is mounted
	userID        = 1000           // the user and group of the pod's processes
	maxScript     = 1 << 20        // the size limit of a Secret, in bytes

	groupLabel = "zorilla/group" // see [groupOf]
	jobLabel   = "zorilla/job"   // the job's ID, which is the name of its Job and its Secret
)

// dialect writes the script of a job. The variables that it needs are part of the pod.
func dialect() *batch.Dialect {
	return &batch.Dialect{Env: func(*batch.Job) string { return "" }}
}

// complete validates a job and fills in its defaults.
func complete(spec gat.JobSpec) (gat.JobSpec, error) {
	if err := spec.Validate(); err != nil {
		return spec, &gat.Error{Class: gat.Invalid, Err: err}
	}

	r := &spec.Resources
	r.Walltime = cmp.Or(r.Walltime, defaultWalltime)
	r.Image = cmp.Or(r.Image, DefaultImage)
	spec.Stderr = cmp.Or(spec.Stderr, "/dev/termination-log") // the pod's status then has the output
	if len(spec.Files) == 0 {
		// With a file, the script waits for the command instead of becoming it. The command must not be
		// process 1, which ignores signals and has to reap orphans.
		spec.Files = []gat.JobFile{{Name: "empty", Mode: 0o600}}
	}
	return spec, nil
}

// nodeSelector parses a constraint, which is a list of node labels such as "a=b,c=d".
func nodeSelector(constraint string) (map[string]string, error) {
	labels := map[string]string{"kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
	for pair := range strings.FieldsFuncSeq(constraint, func(r rune) bool { return r == ',' }) {
		key, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if _, taken := labels[key]; !ok || taken {
			err := fmt.Errorf("invalid constraint %q: it must be LABEL=VALUE,..., and the nodes are always linux/amd64", constraint)
			return nil, &gat.Error{Class: gat.Invalid, Err: err, Key: "constraint"}
		}
		labels[key] = value
	}
	return labels, nil
}

func labelsOf(id gat.JobID) object {
	return object{"app.kubernetes.io/managed-by": "zorilla", groupLabel: groupOfID(id), jobLabel: id}
}

// jobManifest returns the Job for a specification that [complete] has returned. Without hasUser, the cluster
// must choose the user.
func (a address) jobManifest(id gat.JobID, spec gat.JobSpec, hasUser bool) (object, error) {
	r := spec.Resources
	selector, err := nodeSelector(r.Constraint)
	if err != nil {
		return nil, err
	}

	security := object{"runAsNonRoot": true, "seccompProfile": object{"type": "RuntimeDefault"}}
	if hasUser {
		security["runAsUser"] = userID
		security["runAsGroup"] = userID
	}
	pod := object{
		"restartPolicy":                "Never",
		"activeDeadlineSeconds":        batch.Seconds(r.Walltime + pullAllowance),
		"automountServiceAccountToken": false,
		"enableServiceLinks":           false,
		"nodeSelector":                 selector,
		"containers":                   []object{a.container(id, r)},
		"securityContext":              security,
		"volumes": []object{
			{"name": "script", "secret": object{"secretName": id}},
			{"name": "shm", "emptyDir": object{"medium": "Memory"}}, // the default of 64 MiB is too small for PyTorch
		},
	}

	if r.Queue != "" {
		pod["priorityClassName"] = r.Queue
	}
	if r.GPUs > 0 {
		pod["tolerations"] = []object{{"key": a.gpu, "operator": "Exists", "effect": "NoSchedule"}}
	}

	return object{
		"apiVersion": "batch/v1",
		"kind":       "Job",
		"metadata":   object{"name": id, "labels": labelsOf(id)},
		"spec": object{
			"backoffLimit":            0,
			"activeDeadlineSeconds":   batch.Seconds(r.Walltime + queueAllowance),
			"ttlSecondsAfterFinished": batch.Seconds(keepFinished),
			"template":                object{"metadata": object{"labels": labelsOf(id)}, "spec": pod},
		},
	}, nil
}

// container returns the only container of a job's pod. Its limits equal its requests, as many clusters
// require.
func (a address) container(id gat.JobID, r gat.Resources) object {
	amounts := make(object)
	for name, amount := range map[string]int64{"cpu": int64(r.Cores), "memory": r.Memory, "ephemeral-storage": r.Disk, a.gpu: int64(r.GPUs)} {
		if amount > 0 {
			amounts[name] = strconv.FormatInt(amount, 10)
		}
	}
	return object{
		"name":            containerName,
		"image":           r.Image,
		"command":         []string{"/bin/sh", scriptDir + "/job"},
		"env":             []object{{"name": "GAT_JOB", "value": id}, {"name": "HOME", "value": "/tmp"}},
		"resources":       object{"requests": amounts, "limits": amounts},
		"securityContext": object{"allowPrivilegeEscalation": false, "capabilities": object{"drop": []string{"ALL"}}},
		"volumeMounts":    []object{{"name": "script", "mountPath": scriptDir}, {"name": "shm", "mountPath": "/dev/shm"}},
	}
}

// secretManifest returns the Secret with the script of the Job that has the given UID.
func secretManifest(id gat.JobID, uid, script string) object {
	owner := object{"apiVersion": "batch/v1", "kind": "Job", "name": id, "uid": uid}
	return object{
		"metadata":  object{"name": id, "labels": labelsOf(id), "ownerReferences": []object{owner}},
		"immutable": true,
		"data":      object{"job": []byte(script)},
	}
}

// Render implements [gat.Renderer]. The script of the result is the Job's manifest.
func (Backend) Render(u *url.URL, spec gat.JobSpec) (gat.Rendering, error) {
	a, err := parseURL(u)
	if err != nil {
		return gat.Rendering{}, &gat.Error{Class: gat.Invalid, Err: err}
	}
	if spec, err = complete(spec); err != nil {
		return gat.Rendering{}, err
	}

	group := groupOf(spec.Name)
	id := group + "-" + strings.Repeat("x", suffixLength)
	manifest, err := a.jobManifest(gat.JobID(id), spec, true)
	if err != nil {
		return gat.Rendering{}, err
	}

	text, err := json.MarshalIndent(manifest, "", "  ")
	selector := "?labelSelector=" + groupLabel + "=" + group
	return gat.Rendering{
		Script: string(text) + "\n",
		Submit: []string{"POST " + a.path("jobs"), "POST " + a.path("secrets")},
		Status: []string{"GET " + a.path("jobs") + selector, "GET " + a.path("pods") + selector, "GET " + a.path("events")},
		Cancel: []string{"DELETE " + a.path("jobs") + "/" + id},
	}, err
}
