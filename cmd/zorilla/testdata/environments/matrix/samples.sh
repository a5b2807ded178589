# sample NAME VERSION writes a package for each language into the current directory. NAME starts with a capital letter.
# Each package reports its version. The one for Python also reports that of a library which it finds by a RUNPATH.
sample() {
	name=$1 version=$2 lower=$(echo "$1" | tr A-Z a-z)
	mkdir -p lib "python/$lower" "python/$lower-$version.dist-info" "node/$lower" java R "R-source/$lower/R" "julia/$name/src"

	echo "const char *version(void) { return \"$version\"; }" | cc -shared -fPIC -xc - -o "lib/lib$lower.so"
	echo "const char *version(void); const char *ask(void) { return version(); }" |
		cc -shared -fPIC -xc - -o "python/$lower/front.so" -Llib "-l$lower" '-Wl,--enable-new-dtags,-rpath,$ORIGIN'
	cp "lib/lib$lower.so" "python/$lower"
	cat >"python/$lower/__init__.py" <<-END
		import ctypes
		ask = ctypes.CDLL(__path__[0] + "/front.so").ask
		ask.restype = ctypes.c_char_p
		version = "$version " + ask().decode()
	END
	(
		cd "python/$lower-$version.dist-info"
		printf 'Metadata-Version: 2.1\nName: %s\nVersion: %s\n' "$lower" "$version" >METADATA
		printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >WHEEL
		cd ..
		files=$(find "$lower" "$lower-$version.dist-info" -type f)
		printf '%s,,\n' $files "$lower-$version.dist-info/RECORD" >"$lower-$version.dist-info/RECORD"
		/usr/bin/python3 -m zipfile -c "../$lower-$version-py3-none-any.whl" "$lower" "$lower-$version.dist-info"
	)

	echo "{\"name\": \"$lower\", \"version\": \"$version\"}" >"node/$lower/package.json"
	echo "exports.version = '$version'" >"node/$lower/index.js"

	echo "public class $name { public static String version() { return \"$version\"; } }" >"java/$name.java"
	javac -J-XX:-UsePerfData "java/$name.java"
	rm "java/$name.java"

	printf 'Package: %s\nVersion: %s\nTitle: Sample\nDescription: A sample.\nLicense: MIT\n' "$lower" "$version" >"R-source/$lower/DESCRIPTION"
	echo 'export(version)' >"R-source/$lower/NAMESPACE"
	echo "version <- '$version'" >"R-source/$lower/R/version.R"
	"$R/bin/R" CMD INSTALL --no-docs --no-test-load --no-byte-compile -l R "R-source/$lower"

	printf 'name = "%s"\nuuid = "00000000-0000-4000-8000-00000000000%s"\nversion = "%s"\n' "$name" "${#name}" "$version" >"julia/$name/Project.toml"
	echo "module $name const version = \"$version\" end" >"julia/$name/src/$name.jl"
}

# current writes the user's packages, and an index and a program for Python.
current() {
	sample Sample 2.0.0
	mkdir -p simple/sample
	set -- $(sha256sum sample-*.whl)
	echo "<a href=\"/$2#sha256=$1\">$2</a>" >simple/sample/index.html
	cat >show.py <<-END
		import importlib.util, sample
		print(sample.version, importlib.util.find_spec("stale") is not None)
	END
}

# clutter puts an older version, and a package that the user lacks, on every search path of alice.
clutter() {
	mkdir -p /var/tmp/old
	cd /var/tmp/old
	sample Sample 1.0.0
	sample Stale 1.0.0

	cd ~alice
	for python in 3.11 3.12; do
		mkdir -p ".local/lib/python$python"
		cp -r /var/tmp/old/python ".local/lib/python$python/site-packages"
	done
	cp -r /var/tmp/old/node .node_modules
	cp -r /var/tmp/old/node .node_libraries
	echo '.libPaths("/var/tmp/old/R")' >.Rprofile
	echo 'R_LIBS=/var/tmp/old/R' >.Renviron
	mkdir -p .julia/config
	echo 'pushfirst!(LOAD_PATH, "/var/tmp/old/julia")' >.julia/config/startup.jl
	cat >.profile <<-END
		export LANG=C.UTF-8 PATH=\$PATH:$R/bin:$JULIA/bin
		export PYTHONPATH=/var/tmp/old/python NODE_PATH=/var/tmp/old/node CLASSPATH=/var/tmp/old/java LD_LIBRARY_PATH=/var/tmp/old/lib
		export R_LIBS=/var/tmp/old/R R_LIBS_USER=/var/tmp/old/R R_LIBS_SITE=/var/tmp/old/R
		export JULIA_LOAD_PATH=/var/tmp/old/julia: JULIA_DEPOT_PATH=~/.julia: JULIA_PROJECT=/var/tmp/old/julia/Sample
	END
	chown -R alice .
}
