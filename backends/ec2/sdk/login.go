//go:build ec2

package sdk

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

const (
	roleDuration   = time.Hour       // validity of a role's credentials, unless the profile sets duration_seconds
	minCachedValid = 5 * time.Minute // cached credentials are used only if they remain valid for this long

	// helperTimeout limits a credential_process. It ends before the launcher gives up on the call, so that the helper's
	// message reaches the user.
	helperTimeout = 50 * time.Second
)

var errNoPrompt = errors.New("the profile needs a one-time code (MFA), but the user cannot be prompted now")

// logIn loads the settings and the credentials of the user's profile.
//
// It prompts for a one-time code only before it returns. When those credentials expire, calls fail with class
// Denied, and the launcher logs in again.
func (c *Client) logIn(ctx context.Context, ask gat.Asker) (aws.Config, error) {
	at := c.at
	profile := c.profile()
	var returned atomic.Bool
	defer returned.Store(true)

	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(at.Region), config.WithSharedConfigProfile(at.Profile),
		config.WithProcessCredentialOptions(func(o *processcreds.Options) { o.Timeout = helperTimeout }),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.Duration = cmp.Or(o.Duration, roleDuration)
			device := aws.ToString(o.SerialNumber)
			c.cache = "" // in a chain of roles, only the last role is cached
			if device != "" {
				c.cache = codeCacheFor(profile, o.RoleARN, device)
			}
			o.TokenProvider = func() (string, error) {
				if ask == nil || returned.Load() {
					return "", errNoPrompt
				}
				code, err := ask(ctx, "", "MFA code for "+device, true)
				return strings.TrimSpace(code), err
			}
		}))

	if err == nil {
		if cached, ok := c.cache.read(); ok {
			cfg.Credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return cached, nil })
			return cfg, nil
		}
		var found aws.Credentials
		if found, err = cfg.Credentials.Retrieve(ctx); err == nil {
			c.cache.write(found)
			return cfg, nil
		}
	}

	if failure := c.helperError(err); failure != nil {
		return cfg, failure
	}

	e := &gat.Error{Class: gat.Denied, Err: fmt.Errorf("cannot log in with profile %q: %w", profile, err)}
	shared := sharedConfig(cfg)
	sourceUsesSSO := shared.Source != nil && shared.Source.SSOAccountID != ""
	usesSSO := shared.SSOSessionName != "" || shared.SSOStartURL != "" || sourceUsesSSO
	switch {
	case shared.MFASerial != "":
		e.Hint = "try the next code, or run " + exportCommand(usershell.Current(), profile) + " and remove the key profile"
	case usesSSO:
		e.Hint = "run aws sso login --profile " + profile
	default:
		e.Hint = "run aws configure or aws sso login"
		e.Err = fmt.Errorf("no credentials in AWS_ACCESS_KEY_ID, in profile %q of %s and %s, or from a role of this machine: %w", profile,
			cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials"), cmp.Or(os.Getenv("AWS_CONFIG_FILE"), "~/.aws/config"), err)
	}
	return cfg, e
}

func (c *Client) profile() string { return cmp.Or(c.at.Profile, os.Getenv("AWS_PROFILE"), "default") }

// helperError explains err if a credential_process has caused it. Otherwise it returns nil.
func (c *Client) helperError(err error) error {
	if _, ok := errors.AsType[*processcreds.ProviderError](err); !ok {
		return nil
	}

	return &gat.Error{
		Class: gat.Denied,
		Hint:  "run " + exportCommand(usershell.Current(), c.profile()) + " in a terminal, and remove the key profile",
		Err:   fmt.Errorf("cannot log in with profile %q: %w", c.profile(), c.helpers.Explain(err)),
	}
}

// sharedConfig returns the profile that cfg was loaded from, or the zero value.
func sharedConfig(cfg aws.Config) config.SharedConfig {
	for _, source := range cfg.ConfigSources {
		if shared, ok := source.(config.SharedConfig); ok {
			return shared
		}
	}
	return config.SharedConfig{}
}

// A codeCache is the path of a private file with temporary credentials that needed a one-time code. Like
// Amazon's own tools, Zorilla caches these, so that the user need not type a code for each command. An empty
// path caches nothing.
type codeCache string

func codeCacheFor(profile, role, device string) codeCache {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return codeCache(filepath.Join(dir, "zorilla", "aws", fmt.Sprintf("%.16x.json", sha256.Sum256([]byte(profile+"\n"+role+"\n"+device)))))
}

func (c codeCache) read() (found aws.Credentials, ok bool) {
	data, err := os.ReadFile(string(c))
	if err != nil || json.Unmarshal(data, &found) != nil {
		return found, false
	}
	return found, time.Until(found.Expires) > minCachedValid
}

// remove drops credentials that the provider has rejected, so that the next login prompts again.
func (c codeCache) remove() {
	if c != "" {
		os.Remove(string(c))
	}
}

// write stores credentials. It ignores errors, because without the cache the user is only prompted again.
func (c codeCache) write(found aws.Credentials) {
	data, err := json.Marshal(found)
	cacheable := c != "" && err == nil && found.CanExpire
	if cacheable && os.MkdirAll(filepath.Dir(string(c)), 0o700) == nil {
		_ = os.WriteFile(string(c), data, 0o600)
	}
}

// exportCommand returns the command that puts the credentials of a profile into the environment of a shell.
func exportCommand(shell usershell.Shell, profile string) string {
	export := shell.Join("aws", "configure", "export-credentials", "--profile", profile, "--format")
	switch shell {
	case usershell.PowerShell:
		return export + " powershell | Invoke-Expression"
	case usershell.Cmd:
		return `for /f "delims=" %c in ('` + export + ` windows-cmd') do @%c`
	}
	return `eval "$(` + export + ` env)"`
}
