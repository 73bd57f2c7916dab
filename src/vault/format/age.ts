/** The parts of age (https://age-encryption.org/v1) that vaults use. This file has a bundle of its own. */
export { Decrypter, Encrypter, identityToRecipient } from 'age-encryption'
