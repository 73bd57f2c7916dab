/** TLS with a pre-shared key instead of a certificate (RFC 8446, 2.2). */

/**
 * Cipher suites for TLS with a pre-shared key. The key is bound to SHA-256, so the other TLS 1.3
 * suites can't be used.
 */
export const SHARED_KEY_CIPHERS = 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256'
