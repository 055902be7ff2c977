/**
 * Keeps the worker's memory of users' physical slots in a file in the data directory. A copy then goes with its
 * original even if that was dropped while the worker was down.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { GivenUpCopy, UserSlotMemory } from '../core/replication/user-slot-plan.js';
import type { Disk } from './disk/disk.js';

const fileName = 'pgkeeper.slots';
const nothing: UserSlotMemory = { copies: [], foreign: [], asMaster: [] };

/** A missing or damaged file counts as empty, so that no slot is dropped on a guess. */
export async function readSlotMemory(dataDirectory: string | null): Promise<UserSlotMemory> {
  if (dataDirectory === null) return nothing;
  try {
    const { copies, foreign, asMaster, givenUp } = JSON.parse(
      await readFile(join(dataDirectory, fileName), 'utf8'),
    );
    return {
      copies: copies.map(String),
      foreign: foreign.map(String),
      asMaster: asMaster.map(String),
      ...(givenUp === undefined ? {} : { givenUp: givenUp.map(givenUpCopyOf) }),
    };
  } catch {
    return nothing;
  }
}

function givenUpCopyOf({ name, at, isLogical }: GivenUpCopy): GivenUpCopy {
  return { name: String(name), at: String(BigInt(at)), isLogical: isLogical === true };
}

/** Without a data directory, the memory lasts as long as the worker. */
export class SlotMemoryFile {
  readonly #dataDirectory: () => string | null;
  readonly #disk: Disk;
  #memory: UserSlotMemory | null = null;
  #stored: UserSlotMemory | null = null;

  constructor(dataDirectory: () => string | null, disk: Disk) {
    this.#dataDirectory = dataDirectory;
    this.#disk = disk;
  }

  async read(): Promise<UserSlotMemory> {
    this.#stored ??= await readSlotMemory(this.#dataDirectory());
    return this.#memory ?? this.#stored;
  }

  /** If it throws, the next call tries again. */
  async write(memory: UserSlotMemory): Promise<void> {
    this.#memory = memory;
    const folder = this.#dataDirectory();
    if (folder === null || isDeepStrictEqual(memory, this.#stored)) return;
    await this.#disk.updateFile(join(folder, fileName), `${JSON.stringify(memory)}\n`);
    this.#stored = memory;
  }
}
