// The hash of Dataprism's checksums, for Nexmark.java.
#include <jni.h>
#include <xxhash.h>

JNIEXPORT jlong JNICALL Java_Nexmark_hash(JNIEnv *java, jclass owner, jobject buffer, jint size, jlong seed) {
    return (jlong)XXH3_64bits_withSeed((*java)->GetDirectBufferAddress(java, buffer), (size_t)size, (XXH64_hash_t)seed);
}
