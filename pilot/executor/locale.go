package executor

import (
	"context"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// The locale decides how programs sort, and how they read and write numbers. It and the time zone are therefore the user's,
// as far as the host has them. The site's setup has priority, and a job script has the host's, as under its scheduler.

// withLocale returns a base environment with the locale of the job.
func (e *enclosure) withLocale(ctx context.Context, env []string) ([]string, error) {
	p := e.attempt.start.Program
	user := loginenv.Locale{Name: p.Locale, Categories: p.LocaleCategories}
	login := e.x.Environment

	if e.plan.Root.IsImage() { // few images have another locale
		if user.IsUTF8() && !e.lacksLocales() {
			env = append(env, "LANG="+loginenv.PlainUTF8)
		}
		return env, nil
	}

	isSetUp := login.isSetUp("LANG") || login.isSetUp("LC_ALL")
	isUsersOwn := login.desktop && (runtime.GOOS == "windows" || user.Equal(loginenv.UserLocale(login.getenv)))
	needsNone := user.Name == "" || (p.Script != nil && !user.IsUTF8())
	if isSetUp || isUsersOwn || needsNone {
		return env, nil
	}

	installed, err := e.x.installedLocales(ctx, user)
	if err != nil {
		return nil, err
	}
	if p.Script != nil {
		return mergeEnv(env, installed.ForScript(login.getenv("LANG"), user)), nil
	}

	variables := installed.Variables(user)
	if len(variables) == 0 {
		return env, nil
	}
	isReplaced := func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return (strings.HasPrefix(name, "LC_") || name == "LANG" || name == "LANGUAGE") && !login.isSetUp(name)
	}
	return mergeEnv(variables, slices.DeleteFunc(env, isReplaced)), nil
}

// installedLocales returns the host's locales, unless the user needs none of them. The login environment must have been loaded.
func (e *Executor) installedLocales(ctx context.Context, user loginenv.Locale) (loginenv.Locales, error) {
	if user.Equal(loginenv.Locale{Name: loginenv.Plain}) {
		return nil, nil
	}

	ctx, answered := e.Question(ctx, wire.LimitLoginWait, "locale -a")
	defer answered()
	login := e.Environment
	login.localesMu.Lock()
	defer login.localesMu.Unlock()

	if !login.hasLocales {
		locales, err := loginenv.InstalledLocales(ctx, login.env)
		if err != nil {
			return nil, err
		}
		login.locales = locales
		login.hasLocales = true
	}
	return login.locales, nil
}

// lacksLocales reports whether the processes run in a container without [loginenv.PlainUTF8]. A C++ program can abort if
// LANG names a missing locale. Programs that use musl get UTF-8 without that variable.
func (e *enclosure) lacksLocales() bool {
	if e.plan.Root.HasKernel() {
		return false
	}
	return e.system.image.lacks("/usr/lib/locale/C.utf8") && e.system.image.lacks("/usr/lib/locale/C.UTF-8")
}

// withTimeZone returns a base environment with the time zone of the job. An image may have no files for zones.
func (e *enclosure) withTimeZone(env []string) []string {
	p := e.attempt.start.Program
	login := e.x.Environment
	keepsHosts := p.Script != nil || e.plan.Root.IsImage() || login.isSetUp("TZ") || runtime.GOOS == "windows"
	if keepsHosts || p.TimeZone == loginenv.TimeZone(login.getenv) || !loginenv.HasTimeZone(p.TimeZone) {
		return env
	}
	return mergeEnv(env, []string{"TZ=" + p.TimeZone})
}
