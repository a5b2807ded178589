# Installs and precompiles Julia packages on a host, without a network or a registry.
#
# The argument is the directory TREE. The working directory has the subdirectories tree, whose contents are
# moved to TREE, and precompile, which has the environments to precompile. The text {tree} in the files that
# relocate.txt lists is replaced by TREE.

tree = ARGS[1]
for file in eachline("relocate.txt")
    text = replace(read(file, String), "{tree}" => tree)
    rm(file)
    write(file, text)
end
for name in readdir("tree")
    mv(joinpath("tree", name), joinpath(tree, name))
end

# Workers run the same Julia, because the compiled code works with no other. The script drops an argument
# such as +1.10, which only juliaup understands.
program = joinpath(mkpath(joinpath(tree, "bin")), "julia")
write(program, """
#!/bin/sh
case \$1 in +*) shift ;; esac
exec $(Base.shell_escape_posixly(joinpath(Sys.BINDIR, "julia"))) "\$@"
""")
chmod(program, 0o755)

if isdir("precompile")
    # The second depot has the compiled standard library.
    copy!(DEPOT_PATH, [joinpath(tree, "depot"), abspath(Sys.BINDIR, "..", "share", "julia")])
    copy!(LOAD_PATH, ["@", "@stdlib"])
    import Pkg
    for environment in readdir(abspath("precompile"); join = true)
        Pkg.activate(environment)
        try
            Pkg.precompile(; already_instantiated = true)
        catch
            # The program may not need the package that failed. If it does, Julia reports the error there.
        end
    end
end
