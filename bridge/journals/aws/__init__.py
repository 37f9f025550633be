"""Code shared by the backends that use boto3."""
