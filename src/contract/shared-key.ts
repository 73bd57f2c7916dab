/** TLS with a key that both sides know, instead of a certificate (RFC 8446, 2.2). */

/** The hash of a key belongs to SHA-256, so other ciphers of TLS 1.3 don't work. */
export const SHARED_KEY_CIPHERS = 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256'
