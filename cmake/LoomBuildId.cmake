# Run by the build, in the source directory: writes the header `output` with the build id.
# The first line of the file `inputs` describes the compiler's options; the others name sources.
cmake_minimum_required(VERSION 3.25)
file(READ ${inputs} hashes)
file(STRINGS ${inputs} sources)
list(POP_FRONT sources)
foreach(source IN LISTS sources)
    file(SHA256 ${source} hash)
    string(APPEND hashes ${hash})
endforeach()
string(SHA256 id "${hashes}")
string(SUBSTRING ${id} 0 16 id)
file(CONFIGURE OUTPUT ${output} CONTENT "#define LOOM_BUILD_ID \"@id@\"\n" @ONLY)
