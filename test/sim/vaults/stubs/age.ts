/**
 * age without encryption. The real one waits for other threads, which a simulated world can't do.
 */

export async function identityToRecipient(identity: string): Promise<string> {
  return identity
}

export class Encrypter {
  addRecipient(): void {}

  async encrypt(plain: Uint8Array): Promise<Uint8Array> {
    return plain
  }
}

export class Decrypter {
  addIdentity(): void {}

  async decrypt(wrapped: Uint8Array): Promise<Uint8Array> {
    return wrapped
  }
}
