# Instantiates environments for another platform, and lists the directories of their packages and artifacts.
#
# Arguments: OUTPUT DEPOTS TRIPLET BUILD, and then COPY ORIGINAL for each environment. DEPOTS has one depot
# on each line, and the first depot receives the downloads. OUTPUT is the TOML form of the Go type Result.

import Artifacts, Pkg, TOML
using Base.BinaryPlatforms: Platform

# Adds the artifacts of the package in the directory source to the result, and downloads the missing ones.
function add_artifacts!(result, package, source, platform)
    for name in ("JuliaArtifacts.toml", "Artifacts.toml")
        file = joinpath(source, name)
        isfile(file) || continue
        if isfile(joinpath(source, ".pkg", "select_artifacts.jl"))
            push!(result["Selectors"], package)
            selected = last(only(Pkg.Operations.collect_artifacts(source; platform)))
        else
            selected = Dict(key => Artifacts.artifact_meta(key, file; platform) for key in keys(TOML.parsefile(file)))
        end
        for (key, meta) in selected
            meta === nothing && continue # the artifact does not exist for the platform
            dir = "artifacts/" * meta["git-tree-sha1"]
            try
                Pkg.Artifacts.ensure_artifact_installed(key, meta, file; platform)
                result["Dirs"][dir] = first(filter(isdir, joinpath.(DEPOT_PATH, dir)))
            catch
                push!(result["Unavailable"], "$package/$key")
            end
        end
        return
    end
end

function main(output, depots, triplet, build, environments...)
    unique!(prepend!(DEPOT_PATH, split(depots, "\n")))
    platform = parse(Platform, "$triplet-libgfortran5-cxx11-julia_version+$(VERSION.major).$(VERSION.minor).$(VERSION.patch)")
    result = Dict("Dirs" => Dict{String,String}(), "Unavailable" => String[], "Selectors" => String[])
    for (copy, original) in Iterators.partition(environments, 2)
        Pkg.activate(copy)
        Pkg.instantiate(; platform, allow_build = build == "true")
        add_artifacts!(result, basename(original), original, platform)
        for package in values(Pkg.dependencies())
            source = package.source
            startswith(source, Sys.STDLIB) && continue
            if !package.is_tracking_path
                # Prefer the user's copy to an earlier download, because the user may have edited it.
                dir = join(splitpath(source)[end-2:end], "/")
                source = first([filter(isdir, joinpath.(DEPOT_PATH[2:end], dir)); source])
                result["Dirs"][dir] = source
            end
            add_artifacts!(result, package.name, source, platform)
        end
    end
    open(io -> TOML.print(io, result), output, "w")
end

main(ARGS...)
