/**
 * Re-exports the parts of age (https://age-encryption.org/v1) that vaults use. This file is built
 * as a separate bundle, which is loaded on demand.
 */
export { Decrypter, Encrypter, identityToRecipient } from 'age-encryption'
