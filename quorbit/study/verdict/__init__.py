"""What a study's runs show, and in which words."""
