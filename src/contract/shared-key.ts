/** TLS with a key that both sides know, instead of a certificate (RFC 8446, 2.2). */

/** The cipher suites for a pre-shared key. Such a key is bound to SHA-256, so TLS 1.3's other suites don't work. */
export const SHARED_KEY_CIPHERS = 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256'
