# The build runs this script in the source directory to write the build id to the header `output`.
# The first line of the file `inputs` describes the compiler options. The other lines name sources.
cmake_minimum_required(VERSION 4.4)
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
