# The shell functions of TestRelease.
set -x

# dist DIR builds the release. It omits the EC2 backend, which takes minutes for each platform; TestInstall builds that.
dist() { "$1/../zorilla-release" dist --no-ec2 --platforms linux/amd64,windows/amd64 --out "$1"; }

# build WORK commits and tags a copy of the working tree, and builds it in WORK/dist.
build() {
	mkdir -m 755 "$1/source" "$1/dist"
	go build -o "$1" ../zorilla-release
	git -C ../.. ls-files -z --cached --others --exclude-standard | tar -C ../.. -c --ignore-failed-read --null -T - | tar -C "$1/source" -x

	cd "$1/source"
	export GIT_CONFIG_GLOBAL=/dev/null
	git init -q -b main
	git add --force .
	git -c user.name=test -c user.email=test@example.org commit -qm test
	git tag v0.99.0
	umask 022
	dist "$1/dist"
}

# build_again WORK builds the same commit in another directory, with other settings. It shares Go's build cache.
build_again() {
	umask 077
	mkdir "$1/again"
	git clone -q "$1/source" "$1/another clone"
	cd "$1/another clone"
	TZ=Asia/Tokyo SHELL=pwsh COLUMNS=50 GOAMD64=v2 GOFLAGS=-cover dist "$1/again"
	diff -r "$1/dist" "$1/again"
	cd "$1/again"
	sha256sum --check --strict SHA256SUMS
}

install_archive() {
	mkdir -p ~/.local
	tar -xf /opt/dist/zorilla-linux-amd64.tar.gz -C ~/.local
	PATH=~/.local/bin:$PATH
	check ~/.local/share ~/.local/share/doc/zorilla
}

install_wheel() {
	python3 -m venv env
	env/bin/pip install --no-index --find-links /opt/dist --find-links /opt/wheels zorilla-grid==0.99.0
	PATH=$PATH:~/env/bin
	check env/share env/lib/*/site-packages/zorilla_grid-*.dist-info/licenses

	mkdir pool
	env -C pool ~/env/bin/python -c '
import zorilla_grid
with zorilla_grid.Executor() as pool:
    assert list(pool.map(abs, [-1, -2])) == [1, 2]'
}

# install_on_windows DIST PYTHON installs the archive, and checks that the wheel has the same program.
install_on_windows() {
	# The tutorial assumes an ordinary Python. Zorilla would send a conda environment to the sites.
	cp -R "$2/." ../../Python
	mv ../../Python/conda-meta ../../Python/unused

	python3 -m pip install --no-index --no-deps --find-links "$1" --platform win_amd64 --target wheel zorilla-grid==0.99.0
	python3 -m zipfile -e "$1/zorilla-windows-amd64.zip" .local
	cmp wheel/bin/zorilla.exe .local/bin/zorilla.exe

	zorilla() { $WINE zorilla.exe "$@"; }
	check .local/share .local/share/doc/zorilla
	grep '^==== github.com/Microsoft/go-winio@' .local/share/doc/zorilla/THIRD-PARTY-LICENSES
}

# check SHARE LICENSES checks the installed files.
check() {
	zorilla version | grep '^zorilla v0.99.0 '
	zorilla man | cmp - "$1/man/man1/zorilla.1"
	zorilla completion bash | cmp - "$1/bash-completion/completions/zorilla"
	zorilla completion fish | cmp - "$1/fish/vendor_completions.d/zorilla.fish"
	zorilla completion zsh | cmp - "$1/zsh/site-functions/_zorilla"
	grep -q 'Apache License' "$2/LICENSE"
	grep '^==== golang.org/x/sys@.*: LICENSE' "$2/THIRD-PARTY-LICENSES"
}
