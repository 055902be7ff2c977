/** The part of Eleventy that the build uses. Its package has no type declarations. */
declare module '@11ty/eleventy' {
  export interface UserConfig {
    setLibrary(engine: string, library: unknown): void;
    amendLibrary(engine: string, amend: () => void): void;
    setTemplateFormats(formats: string): void;
    addTemplate(path: string, content: unknown, data?: object): void;
  }
  export class Eleventy {
    constructor(
      input: string,
      output: string,
      options: { readonly quietMode: boolean; readonly configPath: false; config(config: UserConfig): void },
    );
    write(): Promise<unknown>;
  }
}
